package kafka

import "testing"

func TestAtLeast(t *testing.T) {
	for version, want := range map[string]bool{"4.1.2": false, "4.2.0": true, "4.10.0": true, "10.0.0": true} {
		if got := AtLeast(version, "4.2.0"); got != want {
			t.Errorf("AtLeast(%s, 4.2.0) = %t, want %t", version, got, want)
		}
	}
}
