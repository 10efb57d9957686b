package files

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/ackproxy/ackproxy/internal/util/files/filestest"
)

func TestText(t *testing.T) {
	for in, want := range map[string]string{
		"":                              "",
		"a":                             "a",
		"\ufeffa\n\ufeffb\n":            "a\nb\n",
		"a\rb\r":                        "a\nb\n",
		"a\rb\n":                        "a\rb\n",
		"a\r\r\n":                       "a\n",
		"p\xe4ss":                       "p\xe4ss",
		"\xff\xfe\x00\x00a\x00\x00\x00": "a",
		"\x00\x00\xfe\xff\x00\x00\x00a": "a",
	} {
		if got := Text([]byte(in)); string(got) != want {
			t.Errorf("%q gives %q, want %q", in, got, want)
		}
	}
}

func TestTextReaderKeepsAnEarlyError(t *testing.T) {
	got, err := io.ReadAll(NewTextReader(iotest.TimeoutReader(strings.NewReader("ab"))))
	if string(got) != "ab" || !errors.Is(err, iotest.ErrTimeout) {
		t.Errorf("ReadAll: got %q, %v, want \"ab\" and ErrTimeout", got, err)
	}
}

// Each form of a text reads as the text itself.
func FuzzText(f *testing.F) {
	f.Add("é\n\U0001f600\tb\n")
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		Text([]byte(text))
		text = "a:" + strings.NewReplacer("\r", "", byteOrderMark, "").Replace(strings.ToValidUTF8(text, "?"))
		for name, form := range filestest.Forms(text) {
			streamed, err := io.ReadAll(NewTextReader(iotest.OneByteReader(bytes.NewReader(form))))
			if got := Text(form); string(got) != text || err != nil ||
				strings.ReplaceAll(string(streamed), "\r", "") != text {
				t.Errorf("%s: %q, streamed %q, %v; want %q", name, got, streamed, err, text)
			}
		}
	})
}
