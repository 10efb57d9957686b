package decode

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/util/files/filestest"
)

// The bytes have repeated rows, an odd length, and characters that look like hex.
func TestDumpsOfTools(t *testing.T) {
	want := "\x00\x00\x00\x1c\x00\x4f\x00\x01ab cd ef" + strings.Repeat("\x00", 64) + "cafe 12 babe 345ab 12"
	dumps, err := os.ReadFile("testdata/dumps.txt")
	if err != nil {
		t.Fatal(err)
	}

	for dump := range strings.SplitSeq(string(dumps), "\n$ ") {
		command, dump, _ := strings.Cut(dump, "\n")
		for name, form := range filestest.Forms(dump) {
			if got, err := decodeIfHexOrBase64(form); string(got) != want {
				t.Errorf("%s, %s: got %q (error %v), want %q", command, name, got, err, want)
				break
			}
		}
	}
}

func TestHexText(t *testing.T) {
	for _, text := range []string{
		"00:00:00:02:61:62", "00-00-00-02-61-62", "0x00 0x00 0x00 0x02 0x61 0x62",
		"[]byte{0x0, 0x0, 0x0, 0x2, 0x61, 0x62}", `"\x00\x00\x00\x02\x61\x62"`,
		"0000 0002 6162", "00000002 61 62", "0000   00 00 00 02\n0004   61 62         ab",
		"\t0x0000:  0000 0002 6162  ....ab",
		"+--------+---+\n|00000000| 00 00 00 02 61 62 |....ab|\n+--------+---+",
	} {
		if got, err := decodeIfHexOrBase64([]byte(text)); string(got) != "\x00\x00\x00\x02ab" {
			t.Errorf("%q: got %x (error %v), want 000000026162", text, got, err)
		}
	}

	for text, want := range map[string]string{
		"0000  00 01\n0020  02":            "line 2 of the dump has the offset 0020",
		"0000000 000000 016000":            "octal",
		"0000  00\n*\n3fffffff":            "at most 16 MiB",
		"0040   00 00 00 02\n0044   61 62": "begins at offset 0040",
		"no frame, really!":                "not hex",
	} {
		if _, err := decodeIfHexOrBase64([]byte(text)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// No text causes a panic, and the dump of any bytes gives these bytes.
func FuzzHexDump(f *testing.F) {
	f.Add([]byte("0000000 0000 1c00\n*\n0000010 0061\n0000011"))
	f.Fuzz(func(t *testing.T, in []byte) {
		decodeIfHexOrBase64(in)
		if got, err := decodeIfHexOrBase64([]byte(hex.Dump(in))); !bytes.Equal(got, in) {
			t.Errorf("%x, %v, want %x", got, err, in)
		}
	})
}
