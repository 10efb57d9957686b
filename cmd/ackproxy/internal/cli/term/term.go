// Package term knows what a terminal can show, and adds colours to text.
package term

import "strings"

// Style is the look of a piece of text.
type Style string

// Styles, as escape codes.
const (
	Plain  Style = ""
	Bold   Style = "1"
	Dim    Style = "2"
	Red    Style = "31"
	Green  Style = "32"
	Yellow Style = "33"
	Cyan   Style = "36"
	Alarm  Style = "1;31"
)

// Glyphs are the characters for tables and charts. All except the arrow are one column wide.
type Glyphs struct {
	Across, Down, Cross string
	Full, Empty         string
	Levels              []string // bars of a chart, lowest first
	Arrow, Dash, Dot    string
}

// Glyphs for terminals with and without UTF-8.
var (
	Box = Glyphs{
		Across: "─",
		Down:   "│",
		Cross:  "┼",
		Full:   "█",
		Empty:  "░",
		Levels: strings.Split("▁▂▃▄▅▆▇█", ""),
		Arrow:  "→",
		Dash:   "–",
		Dot:    "·",
	}
	ASCII = Glyphs{
		Across: "-",
		Down:   "|",
		Cross:  "+",
		Full:   "#",
		Empty:  ".",
		Levels: strings.Split("_.-=*#", ""),
		Arrow:  "->",
		Dash:   "-",
		Dot:    "-",
	}
)

// Theme says what a writer can show.
type Theme struct {
	Color bool
	Glyphs
}

// DetectTheme decides by NO_COLOR and the locale. Box characters need UTF-8.
func DetectTheme(terminal bool, getenv func(string) string) Theme {
	l := Theme{Color: terminal && getenv("NO_COLOR") == "" && getenv("TERM") != "dumb", Glyphs: ASCII}
	for _, name := range []string{"LC_ALL", "LC_CTYPE", "LANG"} {
		if v := strings.ToUpper(getenv(name)); v != "" {
			if strings.Contains(v, "UTF-8") || strings.Contains(v, "UTF8") {
				l.Glyphs = Box
			}
			break
		}
	}
	return l
}

// Paint adds a style to text, if there are colours.
func (t Theme) Paint(s Style, text string) string {
	if !t.Color || s == Plain || text == "" {
		return text
	}
	return "\x1b[" + string(s) + "m" + text + "\x1b[0m"
}
