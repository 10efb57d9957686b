package clientprops

import (
	"fmt"
	"regexp"
)

// A stray backslash, a lost line break or a lost quote joins a value with the setting after it, which may be a secret.
// Messages repeat paths, hosts and names, so such a value must not leave this package.

// joinedSettingPattern matches up to the separator of a setting within a value: any key of three words, a name that
// suggests a secret, or one of Kafka's secret keys with the rarer separators.
const joinedSettingPattern = `(?i)(\w\.\w+\.[\w.]*\w|password|secret|token|key|externalid)\s*(=|:\s)|` +
	`(sasl\.password|auth\.user\.info|(ssl|sasl)\.[a-z.]+\.(password|passphrase|secret|key|pem|config))[\s:]`

// joinedToNamePattern is for a name that a server knows, in which key=orders is ordinary text. It matches only a whole
// key that ends like one of a secret, and a comment.
const joinedToNamePattern = `(?i)\w\.(password|passphrase|secret|key|pem|config|user\.info)(\s*[=:]|\s)|` +
	`\s(password|awsRoleExternalId)=|#\s`

var (
	joinedToName           = regexp.MustCompile(joinedToNamePattern)
	joinedSetting          = regexp.MustCompile(joinedSettingPattern)
	joinedSettingOrComment = regexp.MustCompile(joinedSettingPattern + `|#`)
)

const joinedHint = "look for a backslash at the end of the line, a lost line break or a lost quote"

// cutJoinedText returns the part of a value that messages may repeat, if the pattern finds other text in the value.
func cutJoinedText(value string, pattern *regexp.Regexp) (printable string, isJoined bool) {
	match := pattern.FindStringIndex(value)
	if match == nil {
		return value, false
	}
	return value[:match[1]], true
}

func joinedProblem(printable string) string {
	return fmt.Sprintf("the value runs into another setting or a comment: %q", printable+"...")
}

// refuseJoinedSetting reports a value that has swallowed another setting.
func (r *reader) refuseJoinedSetting(key, value string, pattern *regexp.Regexp) {
	if printable, isJoined := cutJoinedText(value, pattern); isJoined {
		r.addError(key, joinedProblem(printable), joinedHint)
	}
}
