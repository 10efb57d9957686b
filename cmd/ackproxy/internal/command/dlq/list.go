package dlq

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/util/files"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

const (
	maxListLineBytes = 16 << 20
	maxListBytes     = 1 << 30

	listExample = `write the output of "report --records lost -o json", ` +
		`or lines such as {"topic":"orders","partition":0,"first":17,"last":17}`
)

// recordList is the content of the file of --records.
type recordList struct {
	ranges       []redrive.Range
	since, until time.Time // the period of the report that wrote the list; zero: unknown
	incomplete   bool      // that report's audit log had gaps
	replayedTo   []string  // the distinct values of replayed_to

	interned map[string]string // see internStrings
}

// listEntry is one line of a list. Its pointers tell a missing number from 0.
type listEntry struct {
	redrive.Range
	Partition *int32 `json:"partition"`
	First     *int64 `json:"first"`
	Last      *int64 `json:"last"`

	Time       listTime `json:"time"`
	Since      listTime `json:"since"`
	Until      listTime `json:"until"`
	Incomplete bool     `json:"incomplete"`
	ReplayedTo string   `json:"replayed_to"`
}

// listTime is a time in RFC 3339, or in the similar forms that SQL tools export. It must have a time zone.
//
// It has no UnmarshalJSON, so that the decoder itself refuses a number, and names the field.
type listTime struct{ Time time.Time }

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *listTime) UnmarshalText(text []byte) (err error) {
	if len(text) == 0 {
		return nil
	}

	for _, zone := range []string{"Z07:00", "Z0700", "Z07"} {
		t.Time, err = time.Parse("2006-01-02T15:04:05"+zone, strings.Replace(string(text), " ", "T", 1))
		if err == nil {
			break
		}
	}
	return err
}

// readRecordList reads a whole list, so that a damaged list replays nothing. The name "-" stands for stdin.
func readRecordList(name string, stdin io.Reader) (*recordList, error) {
	if name == "-" {
		return parseRecordList(stdin)
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return parseRecordList(file)
}

// parseRecordList reads JSON lines. It also takes what jq makes of them: indented objects, and an array.
func parseRecordList(in io.Reader) (*recordList, error) {
	lines := &numberedLines{scanner: bufio.NewScanner(files.NewTextReader(in))}
	lines.scanner.Buffer(nil, maxListLineBytes)
	buffered := bufio.NewReader(lines)
	decoder := json.NewDecoder(buffered)
	lineError := func(offset int64, err error) error {
		return fmt.Errorf("line %d: %s (%s)", lines.lineNumberAt(offset), describeJSONError(err), listExample)
	}

	start, _ := buffered.Peek(1) // the decoder gets the same error
	isArray := string(start) == "["
	if isArray {
		_, _ = decoder.Token() // the bracket is in the buffer
	}

	list := &recordList{interned: map[string]string{}}
	for decoder.More() {
		offset := decoder.InputOffset() + 1 // an array has a comma here, which may end the previous line
		var entry listEntry
		if err := decoder.Decode(&entry); err != nil {
			// Go 1.27 reports an array without its end as a syntax error.
			if _, isSyntaxError := errors.AsType[*json.SyntaxError](err); isSyntaxError && isArray && lines.isAtEnd {
				err = io.ErrUnexpectedEOF
			}
			return nil, lineError(offset, err)
		}
		entry.Line = lines.lineNumberAt(offset)
		if err := list.addEntry(&entry); err != nil {
			return nil, lineError(offset, err)
		}
	}

	if isArray {
		if _, err := decoder.Token(); err != nil {
			return nil, lineError(decoder.InputOffset(), err)
		}
	}

	decoder.More() // skips white space, so that the offset is that of any further text
	restOffset := decoder.InputOffset()
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return nil, lineError(restOffset, cmp.Or(err, errors.New("text after the end of the list")))
	}
	return list, nil
}

func describeJSONError(err error) string {
	wrongType, isWrongType := errors.AsType[*json.UnmarshalTypeError](err)
	_, isBadTime := errors.AsType[*time.ParseError](err)
	switch {
	case isWrongType && wrongType.Field == "":
		return "not a JSON object"
	case isWrongType:
		return fmt.Sprintf("%q cannot be this %.40s", strings.TrimPrefix(wrongType.Field, "Range."), wrongType.Value)
	case isBadTime:
		return "a time is not of the form 2026-01-31T19:07:00Z"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "the list is cut off"
	case errors.Is(err, bufio.ErrTooLong):
		return fmt.Sprintf("the line is longer than %d MiB", maxListLineBytes>>20)
	}

	return term.Visible(err.Error())
}

func (l *recordList) addEntry(entry *listEntry) error {
	switch {
	case entry.Partition == nil:
		return errors.New(`"partition" is missing`)
	case entry.First == nil:
		return errors.New(`"first" is missing`)
	case entry.Last == nil:
		return errors.New(`"last" is missing`)
	case len(l.ranges) == redrive.MaxListedRecords:
		return fmt.Errorf("the list has more than %d offsets, so split it", redrive.MaxListedRecords)
	}

	listed := entry.Range
	listed.Partition = *entry.Partition
	listed.First = *entry.First
	listed.Last = *entry.Last
	listed.Time = entry.Time.Time
	l.internStrings(&listed)
	l.ranges = append(l.ranges, listed)

	l.incomplete = l.incomplete || entry.Incomplete
	if entry.ReplayedTo != "" && len(l.replayedTo) < maxCommands && !slices.Contains(l.replayedTo, entry.ReplayedTo) {
		l.replayedTo = append(l.replayedTo, entry.ReplayedTo)
	}
	if since := entry.Since.Time; !since.IsZero() && (l.since.IsZero() || since.Before(l.since)) {
		l.since = since
	}
	if entry.Until.Time.After(l.until) {
		l.until = entry.Until.Time
	}

	return nil
}

// internStrings keeps one copy of the names that most lines repeat.
func (l *recordList) internStrings(r *redrive.Range) {
	for _, text := range []*string{&r.Topic, &r.TopicID, &r.Group, &r.Cause, &r.Member, &r.ClientID, &r.Principal} {
		if shared, ok := l.interned[*text]; ok {
			*text = shared
		} else {
			l.interned[*text] = *text
		}
	}
}

// printCaveats says what a replay of the list does not promise.
func (l *recordList) printCaveats(cmd *cobra.Command, included []string, target string) {
	warn := newWarningPrinter(cmd)
	if len(l.ranges) == 0 {
		warn("the list is empty (check the period and the messages of the report that wrote it)")
		return
	}

	cmd.PrintErrln("Lost means not accepted: the work may still have been done, and a replay then runs it again.")
	if !l.since.IsZero() && !l.until.IsZero() {
		cmd.PrintErrf("The list covers %s to %s.\n", l.since.Format(time.RFC3339), l.until.Format(time.RFC3339))
	}
	if l.incomplete {
		warn("the list comes from an incomplete audit log, so it may lack records, or have records that were accepted")
	}

	for _, earlier := range l.replayedTo {
		if !slices.Contains(strings.Split(earlier, ","), target) {
			warn("some of these records were already replayed to " + earlier + ", and " + target +
				" gets another copy (see replayed_to)")
		}
	}

	for _, cause := range included {
		hasCause := func(listed redrive.Range) bool { return listed.Cause == cause }
		isFromHistory := cause == redrive.IncludeDiscarded || cause == redrive.IncludeAccepted
		if !isFromHistory && !slices.ContainsFunc(l.ranges, hasCause) {
			warn("--include: no line of the list has the cause " + cause)
		}
	}
}

// numberedLines passes on a text without its blank lines, comment lines and byte order marks. It remembers from which
// line each byte came.
type numberedLines struct {
	scanner *bufio.Scanner
	unread  []byte    // the rest of the current line
	size    int64     // bytes passed on so far
	number  int       // the current line's number
	ends    []lineEnd // the line ends that lineNumberAt has not passed
	isAtEnd bool      // Read has returned io.EOF
}

type lineEnd struct {
	offset int64 // the line feed's position
	number int
}

// Read implements io.Reader.
func (n *numberedLines) Read(p []byte) (int, error) {
	for len(n.unread) == 0 {
		if n.size > maxListBytes {
			return 0, errors.New("the list is larger than 1 GiB, so split it")
		}
		if n.scanner.Err() != nil || !n.scanner.Scan() {
			n.isAtEnd = n.scanner.Err() == nil
			return 0, cmp.Or(n.scanner.Err(), io.EOF)
		}

		n.number++
		line := strings.Trim(n.scanner.Text(), " \t\r\ufeff\u00a0\x1a")
		if line == "" || strings.HasPrefix(line, "#") || strings.HasPrefix(line, "//") {
			continue
		}

		n.unread = []byte(line + " \n") // the space keeps the second byte of an entry on the entry's first line
		if strings.HasSuffix(line, ",") {
			n.unread = []byte(line + "\n")
		}

		n.size += int64(len(n.unread))
		n.ends = append(n.ends, lineEnd{offset: n.size - 1, number: n.number})
	}

	copied := copy(p, n.unread)
	n.unread = n.unread[copied:]
	return copied, nil
}

// lineNumberAt returns the number of the line with a byte. A line feed belongs to the next line. Offsets must not
// decrease.
func (n *numberedLines) lineNumberAt(offset int64) int {
	for len(n.ends) > 0 && n.ends[0].offset <= offset {
		n.ends = n.ends[1:]
	}
	if len(n.ends) == 0 && n.isAtEnd {
		return n.number
	}
	if len(n.ends) == 0 || n.scanner.Err() != nil {
		return n.number + 1
	}
	return n.ends[0].number
}
