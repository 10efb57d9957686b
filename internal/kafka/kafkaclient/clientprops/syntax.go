package clientprops

import (
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/magiconair/properties"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/util/files"
)

// The keys that only one kind of client knows. They tell for which client a file was written.
var (
	javaKey = regexp.MustCompile(
		`(?m)^[ \t]*(sasl\.jaas\.config|ssl\.truststore\.|ssl\.keystore\.(type|key|certificate))`)

	librdkafkaKey = regexp.MustCompile(`(?m)^[ \t]*(metadata\.broker\.list|sasl\.(mechanisms|username|password)|` +
		`sasl\.oauthbearer\.(method|extensions|client\.(id|secret))|https\.ca\.|` +
		`ssl\.(ca|certificate|key|crl)\.(location|pem)|enable\.ssl\.)`)
)

// property is one value, with the line on which its key is.
type property struct {
	value string
	line  int
}

// parseProperties splits a file into properties. The last value of a key counts. Java's files have escapes and
// continuation lines. In librdkafka's files, as kcat reads them, a backslash is an ordinary character.
func (r *reader) parseProperties(data []byte) {
	decoded := files.Text(data)
	if err := files.CheckText(decoded); err != nil {
		r.addError("", err.Error(), "")
		return
	}

	text := string(decoded)
	forLibrdkafka := librdkafkaKey.MatchString(text) && !javaKey.MatchString(text)
	wasUnicode := files.IsUTF16(data)
	lines := strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		number := i + 1
		line := trimIndent(lines[i])
		if line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}
		r.refuseUnusualSpaceAtKey(line, number)
		if forLibrdkafka || librdkafkaKey.MatchString(line) {
			r.addLibrdkafkaLine(line, number)
			continue
		}

		joined, lineCount := joinContinuedLines(lines[i:])
		r.addJavaLine(joined, number, wasUnicode)
		r.refuseSwallowedProtocol(lines[i:i+lineCount], number)
		i += lineCount - 1
	}
}

// refuseUnusualSpaceAtKey finds a setting that Kafka would ignore, which can turn TLS off.
func (r *reader) refuseUnusualSpaceAtKey(line string, number int) {
	written := keyAndValue.FindStringSubmatch(line)[1]
	meant := keyAndValue.FindStringSubmatch(strings.TrimLeft(line, " "+settings.UnusualSpaces))[1]
	meant = strings.TrimRight(meant, settings.UnusualSpaces)
	if meant != written && r.keys.MatchString(meant) {
		r.setConnectionProperty(meant, "", number)
		r.addError(meant, "has a no-break or zero-width space beside its key", "type the line again")
	}
}

// refuseSwallowedProtocol looks at the lines of one value, as after a directory that ends with a backslash.
func (r *reader) refuseSwallowedProtocol(lines []string, firstNumber int) {
	const key = "security.protocol"
	if r.keys.MatchString(keyAndValue.FindStringSubmatch(trimIndent(lines[0]))[1]) {
		return // its value is checked later
	}
	for i, line := range lines[1:] {
		if strings.HasPrefix(trimIndent(line), key) {
			r.setConnectionProperty(key, "", firstNumber+i+1)
			r.addError(key, "continues the line before it", "remove the backslash at the end of that line, or double it")
		}
	}
}

// joinContinuedLines returns the logical line with which some lines begin, and how many of them it takes.
func joinContinuedLines(lines []string) (joined string, lineCount int) {
	var text strings.Builder
	for _, line := range lines {
		lineCount++
		line = trimIndent(line)
		if !endsWithContinuation(line) {
			text.WriteString(line)
			break
		}
		text.WriteString(strings.TrimSuffix(line, `\`))
	}
	return text.String(), lineCount
}

func trimIndent(line string) string { return strings.TrimLeft(line, " \t\f") }

// endsWithContinuation reports whether a line ends with a backslash that is not escaped.
func endsWithContinuation(line string) bool {
	backslashes := len(line) - len(strings.TrimRight(line, `\`))
	return backslashes%2 == 1
}

// keyAndValue matches every line.
var keyAndValue = regexp.MustCompile(`(?s)^([^\s=:]*)\s*[=:]?(.*)$`)

func (r *reader) addLibrdkafkaLine(line string, number int) {
	match := keyAndValue.FindStringSubmatch(line)
	r.setConnectionProperty(match[1], match[2], number)
}

func (r *reader) addJavaLine(line string, number int, wasUnicode bool) {
	key := keyAndValue.FindStringSubmatch(line)[1]
	if !r.keys.MatchString(key) {
		return
	}

	// Kafka's tools read ISO 8859-1, whatever the editor wrote, and a password must have the same bytes here. A path
	// must name its file.
	loader := properties.Loader{Encoding: properties.ISO_8859_1, DisableExpansion: true}
	if wasUnicode || (strings.HasSuffix(key, ".location") && utf8.ValidString(line)) {
		loader.Encoding = properties.UTF8
	}

	parsed, err := loader.LoadBytes([]byte(line))
	if err != nil {
		r.setConnectionProperty(key, "", number)
		r.addError(key, `has a \u without four hexadecimal digits`, `write a backslash as \\`)
		return
	}

	value, _ := parsed.Get(key)
	r.setConnectionProperty(key, value, number)
	if strings.HasSuffix(key, ".location") && settings.CheckName(r.properties[key].value) != nil {
		r.addError(key, "has a control character, because a backslash begins an escape", `write a backslash as \\`)
	}
}

var connectionKey = regexp.MustCompile(
	`^((bootstrap|security|sasl|ssl|enable\.ssl|https\.ca)\.[\w.]+|metadata\.broker\.list|config\.providers)$`)

// setConnectionProperty trims the value, as both Kafka and kcat do.
func (r *reader) setConnectionProperty(key, value string, line int) {
	if r.keys.MatchString(key) {
		r.properties[key] = property{value: strings.Trim(value, " \t\f\r\n"), line: line}
	}
}

var assignment = regexp.MustCompile(`(?m)^(bootstrap|security|sasl|ssl)\.[a-z.]+[ \t]*=`)

// IsProperties reports whether a text is a client's properties file. A YAML parser would quote its secrets in error
// messages.
func IsProperties(data []byte) bool { return assignment.Match(files.Text(data)) }
