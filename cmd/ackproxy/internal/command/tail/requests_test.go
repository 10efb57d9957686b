package tail

import (
	"fmt"
	"testing"
)

func TestEmptyFetchesOnlyOnRequest(t *testing.T) {
	for _, kind := range []string{"", "requests"} {
		for _, code := range []int{0, 29} {
			f := eventFilter{kind: kind, partition: -1, offset: -1}
			line := fmt.Appendf(nil, `{"v":1,"type":"share.requests","requests":{"error_code":%d}}`, code)
			chosen, err := f.matchLine(line, false)
			if err != nil || chosen != (code != 0 || kind != "") {
				t.Errorf("type %q, error code %d: got match %v (error %v), want a match only with a type or an error code",
					kind, code, chosen, err)
			}
		}
	}
}
