package notices

import (
	"strconv"
	"testing"
	"time"
)

func TestEachGroupGetsANoticeUpToALimit(t *testing.T) {
	t.Parallel()
	now := time.Now()
	limiter := NewLimiter(func() time.Time { return now })
	for groups, want := range map[int]int{1: 1, 3: 3, 2 * maxSubjects: maxCases} {
		sent := 0
		log := NewLog(nil, func(string) { sent++ })
		for i := range 2 * groups {
			limiter.Send(log.Error().Str("group", strconv.Itoa(i%groups)), time.Minute, "lost")
		}
		if sent != want {
			t.Errorf("%d groups: got %d notices in a minute, want %d", groups, sent, want)
		}
		now = now.Add(time.Minute)
	}
}
