package proc

import (
	"os"
	"testing"
)

func TestOwnProcess(t *testing.T) {
	before, err := CPUOf(nil)
	if err != nil {
		t.Fatal(err)
	}
	for n := 0; ; n++ { // until the clock has advanced
		now, err := CPUOf(map[string]int{"again": os.Getpid()})
		if err != nil {
			t.Fatal(err)
		}
		if now[Self] > before[Self] && now["again"] > before[Self] {
			break
		}
	}
	if kib, err := RSS(os.Getpid()); err != nil || kib < 500 {
		t.Errorf("%v KiB, %v", kib, err)
	}
	n, err := Descriptors(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if more, err := Descriptors(os.Getpid()); err != nil || more != n+1 {
		t.Errorf("%d descriptors after one more than %d, %v", more, n, err)
	}
}

func TestMachine(t *testing.T) {
	if m := ReadMachine(2); m.Processors != 2 || m.Kernel == "" || m.MemoryMiB == 0 {
		t.Errorf("%+v", m)
	}
}
