package clientprops

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/util/files/filestest"
)

// continuedPassword returns a file whose password has one x on each of its lines.
func continuedPassword(lines int) []byte {
	return []byte(head + jaas + `password="` + strings.Repeat("x\\\n  ", lines) + `";`)
}

func TestContinuedLinesAreCopiedOnce(t *testing.T) {
	allocatedBytes := func(lines int) uint64 {
		text := continuedPassword(lines)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		file, mistakes, _ := Parse("f", text, Overrides{})
		runtime.ReadMemStats(&after)
		if len(mistakes) > 0 || file.SASL.Password != strings.Repeat("x", lines) {
			t.Fatalf("got the mistakes %v or another password, want one x for each of %d lines", mistakes, lines)
		}
		return after.TotalAlloc - before.TotalAlloc
	}

	few := allocatedBytes(2000)
	many := allocatedBytes(20_000)
	if many > 20*few {
		t.Errorf("ten times the lines allocate %d times the bytes, want at most 20 times", many/few)
	}
}

func TestContinuedLines(t *testing.T) {
	for text, want := range map[string]string{
		"a\\\n  b\nc":       "ab",
		"a\\\\\nb":          `a\\`,
		"a\\\\\\\n\\\nb\nc": `a\\b`,
		"a\\\n\nb":          "a",
		"a\\":               "a",
	} {
		if got, _ := joinContinuedLines(strings.Split(text, "\n")); got != want {
			t.Errorf("%q begins with the line %q, want %q", text, got, want)
		}
	}
}

func BenchmarkContinuedLines(b *testing.B) {
	for _, lines := range []int{10_000, 100_000} {
		text := continuedPassword(lines)
		b.Run(fmt.Sprint(lines), func(b *testing.B) {
			for b.Loop() {
				Parse("f", text, Overrides{})
			}
		})
	}
}

const savedFile = "bootstrap.servers=a:1\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n" +
	"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\\n" +
	`  username="CORP\\\\tom" password="SECRET";` + "\n"

func TestSavedFormsOfAFile(t *testing.T) {
	forms := filestest.Forms(savedFile)
	forms["CR"] = []byte(strings.ReplaceAll(savedFile, "\n", "\r"))
	forms["CR in one line"] = []byte(strings.Replace(savedFile, "\n", "\r", 1))
	for name, form := range forms {
		file, mistakes, _ := Parse("file", form, Overrides{})
		if len(mistakes) > 0 || file.TLS == nil || file.SASL == nil || file.SASL.Username != `CORP\tom` {
			t.Errorf(`%s: got %+v and %v, want TLS and the user CORP\tom`, name, file, mistakes)
		}
	}
}

func TestMisreadableFileIsRefused(t *testing.T) {
	adviceByFile := map[string]string{
		"bootstrap.servers=k:1\n\u00a0 security.protocol=SSL":              "type the line again",
		"bootstrap.servers=k:1\nsecurity.protocol\u00a0=SSL":               "type the line again",
		"bootstrap.servers=k:1\nlog.dir=C:\\logs\\\nsecurity.protocol=SSL": "remove the backslash",
		strings.Replace(savedFile, `\\\\`, `\\`, 1):                        `as \\\\`,
		savedFile + `ssl.truststore.location=C:\temp\new.jks`:              `as \\`,
	}
	for _, form := range filestest.RefusedForms(savedFile) {
		adviceByFile[string(form)] = "save the file as UTF-8"
	}

	for text, advice := range adviceByFile {
		_, mistakes, _ := Parse("file", []byte(text), Overrides{})
		if got := fmt.Sprint(mistakes); !strings.Contains(got, advice) || strings.Contains(got, "SECRET") {
			t.Errorf("%q: got %s, want %q and no password", text, got, advice)
		}
	}
}
