package frames

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestGroupNames(t *testing.T) {
	check := func(q kmsg.Request, names string, aboutGroups bool) {
		frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID("c")).AppendRequest(nil, q, 1)
		for n := 12; n <= len(frame); n++ {
			group, member, ok, more := GroupNames(frame[:n], q.Key(), q.GetVersion(), len(frame))
			if more && !ok && n < len(frame) {
				continue
			}
			if more || ok != aboutGroups || string(group)+string(member) != names {
				t.Errorf("%d bytes of %+v: got %q %q, ok %v, more %v, want %q, %v, false",
					n, q, group, member, ok, more, names, aboutGroups)
			}
		}
	}

	check(&kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "g", MemberID: "m"}, "gm", true)
	for version, names := range []string{"g", "g", "g", "g", "", "", ""} {
		for keyType := range int8(3) {
			q := &kmsg.FindCoordinatorRequest{
				Version:         int16(version),
				CoordinatorType: keyType,
				CoordinatorKey:  "g",
				CoordinatorKeys: []string{"g"},
			}
			check(q, names, keyType == 0 || version == 0)
		}
	}
}
