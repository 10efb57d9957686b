package term

import (
	"strings"
	"testing"
)

func env(pairs ...string) func(string) string {
	return func(name string) string {
		for _, p := range pairs {
			if v, ok := strings.CutPrefix(p, name+"="); ok {
				return v
			}
		}
		return ""
	}
}

func TestLook(t *testing.T) {
	for _, c := range []struct {
		terminal, color, box bool
		env                  []string
	}{
		{true, true, true, []string{"LANG=en_US.UTF-8"}},
		{true, true, false, []string{"LANG=en_US.UTF-8", "LC_ALL=C"}},
		{true, true, true, []string{"LC_ALL=C.utf8"}},
		{true, false, true, []string{"LANG=C.UTF-8", "NO_COLOR=1"}},
		{true, false, false, []string{"TERM=dumb"}},
		{false, false, true, []string{"LANG=C.UTF-8"}},
	} {
		l := DetectTheme(c.terminal, env(c.env...))
		if l.Color != c.color || (l.Across == Box.Across) != c.box {
			t.Errorf("%v: color %v, %q", c.env, l.Color, l.Across)
		}
	}
}
