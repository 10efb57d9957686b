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
		"":                   "",
		"a":                  "a",
		"\ufeffa\n\ufeffb\n": "a\nb\n",
		"a\rb\r":             "a\nb\n",
		"a\rb\n":             "a\nb\n",
		"a\r\r\n":            "a\n",
		"p\xe4ss":            "p\xe4ss",
		"\ufeffp\xe4ss":      "p\xe4ss",
	} {
		if got := Text([]byte(in)); string(got) != want {
			t.Errorf("%q gives %q, want %q", in, got, want)
		}
	}
}

func TestOtherEncodingsAreRefused(t *testing.T) {
	for name, form := range filestest.RefusedForms("secret\n") {
		if got, err := ReadAllText(bytes.NewReader(form)); err == nil || !strings.Contains(err.Error(), "as UTF-8") {
			t.Errorf("%s: got %q and %v, want the advice to save it as UTF-8", name, got, err)
		}
	}
}

func TestTextReaderKeepsAnEarlyError(t *testing.T) {
	got, err := io.ReadAll(NewTextReader(iotest.TimeoutReader(strings.NewReader("abc"))))
	if string(got) != "abc" || !errors.Is(err, iotest.ErrTimeout) {
		t.Errorf("ReadAll: got %q, %v, want \"abc\" and ErrTimeout", got, err)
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
