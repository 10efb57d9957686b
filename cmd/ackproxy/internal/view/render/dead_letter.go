package render

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// PrintStory writes a story as text. cluster has the flags with which "ackproxy dlq" reaches its dead letter. If they
// are nil, the command names the broker that the proxy has used.
func PrintStory(w io.Writer, s *story.Story, cluster []string) error {
	t := &storyWriter{
		story:        s,
		look:         term.DetectTheme(term.IsTerminal(w), os.Getenv),
		columns:      term.Columns(w),
		clusterFlags: cluster,
	}
	_, err := io.WriteString(w, t.renderStory())
	return err
}

// writeDLQShowCommand writes the command that finds the dead letter of the story.
func (w *storyWriter) writeDLQShowCommand() {
	s := w.story
	r := &w.story.Record
	args := w.clusterFlags
	if args == nil && !suggest.ViaKubectl() {
		args = []string{"-c", "FILE"}
		if i := slices.IndexFunc(s.Events, func(e *story.Event) bool { return e.Target.Upstream != "" }); i >= 0 {
			args = []string{"--bootstrap-server", s.Events[i].Target.Upstream}
		}
	}

	args = slices.Concat([]string{"dlq", "show"}, args)
	if s.DeadLetter.Topic != "" {
		args = append(args, "--topic", s.DeadLetter.Topic)
	}

	id := fmt.Sprintf("%s/%s/%d/%d", r.Group, r.TopicID, r.Partition, r.Offset)
	w.text.WriteString("This command shows the dead letter, until a purge or retention removes it:\n  " +
		suggest.Command(append(args, "--filter", suggest.Filter("id", id))...) + "\n")

	if w.clusterFlags == nil && !isDemo(s) && !suggest.ViaKubectl() {
		w.writeWrapped(0, term.Plain, "",
			"If the brokers need authentication, or the dead letters are on another cluster, use -c with the proxy's "+
				"configuration file instead of --bootstrap-server.")
	}
	if s.DeadLetter.State == event.LetterSpooled {
		w.writeWrapped(0, term.Plain, "", "While the dead letter is in the spool, it exists only on the proxy's host.")
	}
}

// isDemo reports whether a story is from "ackproxy demo", which has no configuration file.
func isDemo(s *story.Story) bool {
	proxy := s.Events[0].Proxy.Instance
	return proxy == DemoInstance || strings.HasPrefix(proxy, DemoInstance+"-pod-")
}
