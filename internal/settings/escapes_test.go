package settings

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/util/files/filestest"
)

type typedFile struct {
	Name    string            `yaml:"name"`
	List    []string          `yaml:"list"`
	Labels  map[string]string `yaml:"labels"`
	Brokers []HostPort        `yaml:"brokers"`
	Port    Port              `yaml:"port"`
	Key     string            `yaml:"key" controls:"ok"`
	Plugin  json.RawMessage   `yaml:"plugin"`
}

func TestMisreadableTextIsAnErrorWithPlaceAndAdvice(t *testing.T) {
	const singleQuotes = "single quotes"
	for line, advice := range map[string]string{
		`name: "C:\Users\me\SECRET"`:      singleQuotes,
		`name: "User:CORP\ursula SECRET"`: singleQuotes,
		`name: "D:\data\SECRET"`:          singleQuotes,
		`name: "SECRET\"`:                 singleQuotes,
		`name: "C:\temp\new SECRET"`:      singleQuotes,
		`name: "CORP\nina SECRET"`:        singleQuotes,
		`name: "C:\Program SECRET"`:       singleQuotes,
		`name: "CORP\Nina SECRET"`:        singleQuotes,
		`list: [a, "CORP\bob SECRET"]`:    singleQuotes,
		`name: "D:\xdata"`:                singleQuotes,
		`labels: {é: "CORP\xfer"}`:        singleQuotes,
		`labels: {"CORP\tom": a}`:         singleQuotes,
		`list: [-f, -]`:                   singleQuotes,
		`name: “SECRET”`:                  "straight quotes",
		`name: ,SECRET`:                   singleQuotes,
		"labels: a:\u00a0SECRET":          "no-break space",
		`name: *SECRET`:                   "in quotes",
		`name: !SECRET`:                   "in quotes",
		"name: >\n  SECRET\n":             "on one line",
	} {
		_, m := Read[typedFile]([]byte("port: 1\n" + line))
		if len(m.All) != 1 || m.All[0].Line != 2 || !strings.Contains(m.All[0].Hint, advice) {
			t.Errorf("%s: got %v, want one error in line 2 that advises %q", line, m.All, advice)
		}
		if strings.Contains(fmt.Sprint(m.All), "SECRET") {
			t.Errorf("%s: got %v, want an error without the value", line, m.All)
		}
	}
}

func TestIntendedBackslashesAndLineBreaksStay(t *testing.T) {
	for text, want := range map[string]string{
		`name: 'C:\temp\new'`:           `C:\temp\new`,
		`name: C:\temp\new`:             `C:\temp\new`,
		`name: "D:\\xdata"`:             `D:\xdata`,
		`name: 'D:\xdata' # "D:\xdata"`: `D:\xdata`,
		`name: bob’s`:                   `bob’s`,
		`name: "Ren\xE9e"`:              `Renée`,
		`name: "CORP\\tom"`:             `CORP\tom`,
		`{"name": "CORP\\tom \u00e9"}`:  `CORP\tom é`,
		"key: |\n  a\n  b\n":            "a\nb\n",
		`key: "\x00\x01"`:               "\x00\x01",
		`plugin: {separator: "\n"}`:     "",
		"brokers: |\n  a:1,\n  b:2\n":   "",
		"port: >\n  1\n":                "",
	} {
		got, m := Read[typedFile]([]byte(text))
		if got.Name+got.Key != want || len(m.All)+len(m.Warnings) > 0 {
			t.Errorf("%s: got %+v, %v and %v, want %q", text, got, m.All, m.Warnings, want)
		}
	}
}

func TestDoubtfulCharacterIsAWarning(t *testing.T) {
	for _, text := range []string{
		`key: "CORP\tom"`, `plugin: {users: ["CORP\nina"]}`, `name: "CORP\_service"`, "name: billing\u00a0",
	} {
		if _, m := Read[typedFile]([]byte(text)); len(m.All) > 0 || len(m.Warnings) != 1 {
			t.Errorf("%s: got the errors %v and the warnings %v, want one warning", text, m.All, m.Warnings)
		}
	}
}

func TestOtherEncodingsAreNamed(t *testing.T) {
	for name, form := range filestest.RefusedForms("port: 1\n") {
		if _, m := Read[typedFile](form); !strings.Contains(fmt.Sprint(m.Err()), "save the file as UTF-8") {
			t.Errorf("%s: got %v, want the advice to save it as UTF-8", name, m.All)
		}
	}
}
