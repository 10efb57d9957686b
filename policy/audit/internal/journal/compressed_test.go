package journal

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"
)

func TestCompressedSegmentAfterAFault(t *testing.T) {
	t.Parallel()
	const lineSize, lines, limit = 100, 10_000, 4 << 20
	var text []byte
	for i := range lines {
		text = fmt.Appendf(text, "%099d\n", i)
	}

	other := bytes.ReplaceAll(text, []byte("0"), []byte("x"))
	for name, c := range map[string]struct {
		fault func(plain string, compressed *segment) error
		want  []byte
	}{
		"killed before the plain one was removed": {func(plain string, _ *segment) error {
			return os.WriteFile(plain, text, fileMode)
		}, text},
		"an older release has used its number": {func(plain string, _ *segment) error {
			return os.WriteFile(plain, other, fileMode)
		}, append(bytes.Clone(text), other...)},
		"the first frame is damaged": {func(_ string, s *segment) error {
			_, err := s.WriteAt([]byte("damage"), 500)
			return err
		}, text[(frameTextBytes/lineSize+1)*lineSize:]},
		"it is cut":   {func(_ string, s *segment) error { return s.Truncate(100) }, nil},
		"it is empty": {func(_ string, s *segment) error { return s.Truncate(0) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			dir := NewDir(t.TempDir(), func(err error) { t.Error(err) })
			defer dir.Close()

			b, _ := dir.OpenBacklog("sink", limit)
			if err := b.Append(text); err != nil {
				t.Fatal(err)
			}

			plain := b.segments[0].path()
			if done, err := b.Compress(); !done {
				t.Fatal("not compressed: ", err)
			}
			if err := errors.Join(c.fault(plain, b.segments[0]), b.Close()); err != nil {
				t.Fatal(err)
			}

			b, err := dir.OpenBacklog("sink", limit)
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close()

			var got []byte
			reported := false
			for b.Waiting() > 0 {
				lines, damage := b.Peek(make([]byte, frameTextBytes))
				got = append(got, lines...)
				b.Discard(int64(len(lines)))
				if damage != nil {
					reported = reported || !damage.Torn
					b.Discard(damage.Bytes)
				}
			}

			if !bytes.Equal(got, c.want) || reported != (len(c.want) < len(text)) {
				t.Errorf("%d bytes, want %d; a loss was reported: %v", len(got), len(c.want), reported)
			}
		})
	}
}
