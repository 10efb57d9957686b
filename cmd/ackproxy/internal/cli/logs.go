package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// DefaultAdmin is the default address of the admin port.
const DefaultAdmin = "127.0.0.1:9464"

// AddAdminFlag adds --admin.
func AddAdminFlag(cmd *cobra.Command, admin *string) {
	cmd.Flags().StringVar(admin, "admin", "", "admin `ADDR` of the running proxy (default "+DefaultAdmin+")")
}

// LocalAdminURL returns the base URL for a value of --admin. Without one, it returns the URL of the proxy on this
// machine: a sidecar has another port if its application uses the usual one.
func LocalAdminURL(admin string) (string, error) {
	base, err := settings.AdminURL(cmp.Or(admin, localAdminAddress(os.Getenv("ACKPROXY_ADMIN_LISTEN"))))
	if err != nil {
		return "", UsageErrorf("--admin: %w", err)
	}
	return base, nil
}

// localAdminAddress returns the address for a value of admin.listen.
func localAdminAddress(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	switch {
	case err != nil:
		return DefaultAdmin
	case host == "" || net.ParseIP(host).IsUnspecified():
		return net.JoinHostPort("127.0.0.1", port)
	}
	return listen
}

// isPipeOrFile reports whether standard input is a pipe or a file, and not a terminal or /dev/null.
func isPipeOrFile(in io.Reader) bool {
	f, ok := in.(*os.File)
	if !ok {
		return true
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice == 0
}

// stdinNoticeDelay is how long standard input may be silent before a note says that the command waits for it. In a
// remote shell, standard input can be a pipe that nobody writes to.
const stdinNoticeDelay = 2 * time.Second

type readerFunc func(p []byte) (int, error)

// Read implements io.Reader.
func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// ContextOf returns the context of the command, or the background context if there is none.
func ContextOf(cmd *cobra.Command) context.Context {
	if ctx := cmd.Context(); ctx != nil {
		return ctx
	}
	return context.Background()
}

// stdinWithWaitNotice returns standard input. It prints a note if the first read takes long.
func stdinWithWaitNotice(cmd *cobra.Command) io.Reader {
	first := true
	return readerFunc(func(p []byte) (int, error) {
		if first {
			first = false
			defer time.AfterFunc(stdinNoticeDelay, func() {
				cmd.PrintErrln("reading standard input; use --admin " + DefaultAdmin +
					" to ask the proxy on this machine instead")
			}).Stop()
		}
		return cmd.InOrStdin().Read(p)
	})
}

// LogInput says where a command reads the audit log.
type LogInput struct {
	Files     []string
	Admin     string
	Follow    bool // wait for new lines; there is at most one file then
	FromStart bool // with Follow, begin at the start of the file

	// RequiresEvents makes standard input without events an error. Otherwise it is a warning, for a command that can
	// go on with the brokers.
	RequiresEvents bool

	Since   time.Time            // files need not be read before it
	Running *source.RunningProxy // set by QueryProxy

	configuredAdmin string // set by UseConfiguredAdmin
}

// UsesStdin reports whether the log comes from standard input alone.
func (in LogInput) UsesStdin(cmd *cobra.Command) bool {
	namesNoLog := len(in.Files) == 0 && in.Admin == ""
	return slices.Equal(in.Files, []string{"-"}) || (namesNoLog && isPipeOrFile(cmd.InOrStdin()))
}

// Open returns the log: files, standard input, or else the events of a running proxy. The caller must close it.
func (in LogInput) Open(cmd *cobra.Command) (source.Source, error) {
	warn := Warn(cmd)
	switch {
	case in.Admin != "" && len(in.Files) > 0:
		return nil, UsageErrorf("--admin and files cannot be used together")
	case in.Running != nil:
		return in.Running.Open(in.Since, warn), nil
	case in.UsesStdin(cmd):
		return in.openStdin(cmd), nil
	case len(in.Files) > 0 && in.Follow && in.FromStart:
		src, err := source.FollowWholeFile(ContextOf(cmd), in.Files[0], warn)
		return src, ReadFailed(err)
	case len(in.Files) > 0 && in.Follow:
		src, err := source.FollowFile(ContextOf(cmd), in.Files[0], warn)
		return src, ReadFailed(err)
	case len(in.Files) > 0:
		return source.FilesSince(in.Files, stdinWithWaitNotice(cmd), in.Since, warn), nil
	}

	base, err := settings.AdminURL(cmp.Or(in.Admin, in.configuredAdmin, DefaultAdmin))
	if err != nil {
		return nil, UsageErrorf("--admin: %w", err)
	}

	src := source.Admin(ContextOf(cmd), base, warn)
	if in.Follow {
		return src, nil
	}
	return source.Backlog(src), nil
}

// openStdin says if the input has no event. Under ssh, cron or CI it is an empty pipe that the user has not thought of.
// But a pipe can also be empty because its writer has failed, so no other log may take its place.
func (in LogInput) openStdin(cmd *cobra.Command) source.Source {
	onNoEvents := func() error {
		text := "standard input had no audit event (to ask a running proxy instead, add --admin " +
			cmp.Or(in.configuredAdmin, localAdminAddress(os.Getenv("ACKPROXY_ADMIN_LISTEN"))) + ")"
		if in.RequiresEvents {
			return errors.New(text)
		}
		Warn(cmd)(text)
		return nil
	}
	return source.Stdin(stdinWithWaitNotice(cmd), Warn(cmd), onNoEvents)
}

// ReadFailed ends a command with the error of a log, which may repeat text from anywhere. It returns nil for nil.
func ReadFailed(err error) error {
	if err == nil {
		return nil
	}
	return Failed(errors.New(term.Visible(err.Error())))
}
