package dlq

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os/signal"
	"regexp"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/dlqui"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/files"
	"github.com/ackproxy/ackproxy/internal/util/softlimit"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

var headerName = regexp.MustCompile(`^[\w-]+$`)

// uiCommand is one run of "dlq ui".
type uiCommand struct {
	cmd   *cobra.Command
	flags dlqFlags
	page  dlqui.Options

	listen, secretFile, userHeader string
	topics                         []string
}

func newUICmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ui",
		Short: "Find, read, replay and discard dead letters in a browser",
		Long: `Serve a page on which you can find a failed job, read it, and replay or discard it. The page talks
to Kafka directly, and can do what this command's Kafka user can. The history records each action with a user name.

Open the link that the command prints. The link contains a secret: whoever has it can read the dead
letters, and act in your name. The secret changes each time the command starts.

For a team, run the page behind a login proxy, such as oauth2-proxy, and add --secret-file. With each
request, the login proxy must send that secret in the header ` + dlqui.SecretHeader + `, and the user's name in
the header that --user-header names.

A replay from the page works like "dlq redrive": a job goes back to its topic, or to its retry topic if
you have configured one. A running action goes on if you close the tab. It stops when this command ends.` + clusterHelp + `

Exit codes:
  0  the command was stopped by a signal
  1  the page could not be served
  2  the configuration or the command line is wrong`,
		Example: `  ackproxy dlq ui
  ackproxy dlq ui --bootstrap-server kafka:9093 --command-config client.properties --allow-edit
  ackproxy dlq ui -c ackproxy.yaml --secret-file page-secret.txt`,
		Args: cobra.NoArgs,
	}

	u := &uiCommand{cmd: cmd}
	u.flags.addToCommand(cmd)
	f := cmd.Flags()
	f.StringVar(&u.listen, "listen", "127.0.0.1:0", "serve the page at `HOST:PORT`; port 0 chooses a free port")
	f.StringSliceVar(&u.topics, "topic", nil,
		"show only this dead-letter `TOPIC`, which can have any name; may be repeated (default: the topics of the dlq policy, or dlq.*)")
	f.BoolVar(&u.page.Access.ReadOnly, "read-only", false, "offer no replay and no discard")
	f.BoolVar(&u.page.Access.AllowsEdit, "allow-edit", false, "let users correct a job's value before they replay it")
	f.StringVar(&u.secretFile, "secret-file", "", "accept requests only from a login proxy, which must send the secret in `FILE`")
	f.StringVar(&u.userHeader, "user-header", "X-Forwarded-Email", "the login proxy sends the user's name in this `HEADER`")
	f.StringVar(&u.page.Replay.To, "to", "", "replay all jobs to this `TOPIC`")
	f.StringSliceVar(&u.page.RereadTopics, "reread", nil,
		"if a dead letter was written without key and value, read them from this source `TOPIC`; may be repeated")
	addIgnoreGroupsFlag(cmd, &u.page.Replay.IgnoreGroups, &u.page.Replay.IgnoredGroups,
		"skip two safety checks: that no other group would run the jobs too, and that a group reads the topic of --to")

	cmd.RunE = func(*cobra.Command, []string) error { return u.run() }
	return cmd
}

func (u *uiCommand) run() error {
	ctx, stop := signal.NotifyContext(cli.ContextOf(u.cmd), stopSignals()...)
	defer stop()

	if err := u.chooseAccess(ctx); err != nil {
		return err
	}
	if err := u.chooseCluster(); err != nil {
		return err
	}

	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", u.listen)
	if err != nil {
		return cli.Failed(fmt.Errorf("--listen: %w", err))
	}
	u.printAddress(listener.Addr())

	const memoryLimit, sparePercent = 220 << 20, 10 // most memory is an index that lasts
	defer softlimit.Set(memoryLimit, sparePercent)()

	queue := app.NewLogQueue(u.cmd.ErrOrStderr(), config.Defaults().Log)
	defer queue.Close()
	u.page.Log = queue.Logger
	if err := dlqui.Serve(ctx, listener, u.page); err != nil {
		return cli.Failed(err)
	}
	return nil
}

func (u *uiCommand) chooseAccess(ctx context.Context) error {
	access := &u.page.Access
	hasLoginProxy := u.cmd.Flags().Changed("secret-file")
	switch {
	case access.ReadOnly && access.AllowsEdit:
		return cli.UsageErrorf("--read-only and --allow-edit cannot be used together")
	case !hasLoginProxy && u.cmd.Flags().Changed("user-header"):
		return cli.UsageErrorf("--user-header needs --secret-file, because anybody could send a name")
	case !headerName.MatchString(u.userHeader):
		return cli.UsageErrorf("--user-header: write the name of a header, such as X-Forwarded-Email")
	case !hasLoginProxy:
		access.Secret = dlqui.NewSecret()
		access.User = cli.LookUpUser(ctx, nil)
		return nil
	}

	text, err := files.ReadText(u.secretFile)
	if err != nil {
		return cli.UsageErrorf("--secret-file: %w", err)
	}
	secret := bytes.TrimSpace(text)
	if len(secret) < dlqui.MinSecretBytes || bytes.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return cli.UsageErrorf("--secret-file: write one random word of at least %d ASCII characters, "+
			`as "openssl rand -hex 32" prints it`, dlqui.MinSecretBytes)
	}
	access.Secret = string(secret)
	access.UserHeader = u.userHeader
	return nil
}

// chooseCluster does not wait for the brokers, because the page outlasts their outages.
func (u *uiCommand) chooseCluster() error {
	if slices.Contains(u.topics, "") || slices.Contains(u.page.RereadTopics, "") {
		return cli.UsageErrorf("--topic and --reread need the name of a topic")
	}
	location, err := u.flags.findLocation(u.cmd)
	if err != nil {
		return err
	}
	if u.page.Decoder, err = u.flags.newDecoder(); err != nil {
		return err
	}
	if len(u.page.RereadTopics) > 0 {
		if err := requireSourceCluster(u.cmd, location); err != nil {
			return err
		}
	}

	for i, topic := range u.topics {
		u.topics[i], _ = dlqname.CutScheduled(topic)
	}
	isShown := location.names.Matches
	if len(u.topics) > 0 {
		isShown = func(topic string) bool { return slices.Contains(u.topics, topic) }
	}
	if to := u.page.Replay.To; to != "" && slices.Contains(u.topics, to) {
		return cli.UsageErrorf("--to %s: a topic cannot be replayed to itself", to)
	}

	u.page.Index = redrive.LetterIndexOptions{
		Client:          location.opts,
		IsDLQTopic:      isShown,
		ExpectedTopics:  u.topics,
		ConfiguredLimit: location.limits,
	}
	u.page.Replay.IsDLQTopic = func(topic string) bool { return isShown(topic) || location.names.Matches(topic) }
	u.page.Replay.IsPaused = location.proxy.isPaused
	if location.routing != nil {
		u.page.Replay.FindRoute = location.routing.FindRetry
	}
	u.page.FindUnlisted = func(ctx context.Context, found []string) []string { return u.findUnlisted(ctx, &location, found) }
	return nil
}

// findUnlisted keeps the page from saying that nothing is open while dead letters are where it cannot read them.
func (u *uiCommand) findUnlisted(ctx context.Context, location *dlqLocation, foundTopics []string) (sentences []string) {
	isFound := func(topic string) bool { return slices.Contains(foundTopics, topic) }
	if missing := slices.DeleteFunc(slices.Clone(u.topics), isFound); len(missing) > 0 {
		sentences = append(sentences, fmt.Sprintf("This page cannot find %s.", english.NamedList("topic", missing, maxCommands)))
	}
	if err := location.checkScheduledTopicsReadable(ctx, foundTopics...); err != nil {
		sentences = append(sentences, fmt.Sprintf("Some jobs may be missing here: %v.", err))
	}

	spooled := location.proxy.countSpooled(ctx)
	if location.spoolDir != "" { // an error is usual on another machine, or for another user
		count, _ := countSpooled(location.spoolDir, spoolSelection{cluster: u.flags.cluster})
		spooled = max(spooled, count.waiting+count.refused)
	}
	if spooled > 0 {
		sentences = append(sentences, fmt.Sprintf("The proxy has not been able to write %s to Kafka yet.",
			english.Count(spooled, "dead letter")))
	}
	return sentences
}

func (u *uiCommand) printAddress(address net.Addr) {
	if u.page.Access.UserHeader != "" {
		fmt.Fprintf(u.cmd.OutOrStdout(), "Serving the page for its login proxy at %s.\n", address)
		return
	}

	fmt.Fprintf(u.cmd.OutOrStdout(), "Open this link, and keep it to yourself:\n  %s\n", u.page.Access.Link(address))
	if tcp, isTCP := address.(*net.TCPAddr); isTCP && !tcp.IP.IsLoopback() {
		newWarningPrinter(u.cmd)("the page has no TLS, so others on the network may see its secret and the dead letters " +
			"(use ssh -L, or a login proxy with TLS)")
	}
}
