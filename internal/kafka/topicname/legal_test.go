package topicname

import (
	"strings"
	"testing"
)

func TestIsLegal(t *testing.T) {
	longest := strings.Repeat("x", 249)
	for _, name := range []string{"a", "Orders_2.eu-west", "...", longest} {
		if !IsLegal(name) {
			t.Errorf("%q is refused, want it to be legal", name)
		}
	}
	for _, name := range []string{"", ".", "..", "a b", "a*", "a\n", "bücher", "\xff", longest + "x"} {
		if IsLegal(name) {
			t.Errorf("%q is legal, want it to be refused", name)
		}
	}
}
