package status

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/settings"
)

const (
	// answerTime limits the wait for an admin port. People ask when a proxy may hang.
	answerTime = 30 * time.Second
	maxAnswer  = 256 << 20
)

func readTopic(cmd *cobra.Command, from *cli.From, since time.Time) (roster.Roster, error) {
	topic, _, err := from.Open(cmd)
	if err != nil {
		return roster.Roster{}, err
	}
	defer topic.Close()
	period := roster.Remembered
	if !since.IsZero() {
		period = time.Since(since)
	}
	var runs roster.Runs
	signs, err := topic.ReadSigns(cli.ContextOf(cmd), period, &runs)
	if errors.Is(err, kafkalog.ErrNoIndex) {
		return readWithoutIndex(cmd, topic, time.Now().Add(-period), err)
	}
	if err != nil {
		return roster.Roster{}, cli.ReadFailed(err)
	}
	found := runs.Roster(roster.View{Now: signs.Now, Since: signs.Since, Basis: roster.FromHeartbeats, Deaf: signs.Offline != ""})
	addUnread(&found, append(signs.Notes, signs.Offline)...)
	return found, nil
}

func readWithoutIndex(cmd *cobra.Command, topic *kafkalog.Topic, since time.Time, why error) (roster.Roster, error) {
	defer cli.ShowProgress(cmd, topic)()
	var runs roster.Runs
	read, err := topic.Lines(cli.ContextOf(cmd), since, time.Time{}, runs.AddLine)
	if err != nil {
		return roster.Roster{}, cli.ReadFailed(err)
	}
	found := runs.Roster(roster.View{Now: time.Now(), Since: since, Basis: roster.FromLines})
	addUnread(&found, "the heartbeats, so idle proxies are missing: "+why.Error(), read.Offline)
	return found, nil
}

func addUnread(to *roster.Roster, texts ...string) {
	for _, text := range texts {
		if text != "" {
			to.Unread = append(to.Unread, text)
		}
	}
}

// readLines reads all of a log, because the last status of an idle proxy can be of any age.
func readLines(cmd *cobra.Command, in cli.LogInput, since time.Time) (roster.Roster, error) {
	log, err := in.Open(cmd)
	if err != nil {
		return roster.Roster{}, err
	}
	defer log.Close()
	var runs roster.Runs
	var damaged []string
	err = source.Each(log, func(b source.Batch) error {
		for line := range bytes.Lines(b.Lines) {
			runs.AddLine(line)
		}
		if b.Damaged != "" {
			damaged = append(damaged, "the rest of "+b.Damaged+", which is damaged")
		}
		return nil
	})
	if err != nil {
		return roster.Roster{}, cli.ReadFailed(err)
	}
	view := roster.View{Now: time.Now(), Since: since, Basis: roster.FromLines}
	if newest := runs.Newest(); since.IsZero() && !newest.IsZero() {
		view.Since = newest.Add(-roster.Remembered)
		view.KeepsIdle = true
	}
	found := runs.Roster(view)
	addUnread(&found, damaged...)
	return found, nil
}

// ownPort returns the address for a value of admin.listen. A sidecar has another port if its application uses the usual one.
func ownPort(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	switch {
	case err != nil:
		return cli.DefaultAdmin
	case host == "" || net.ParseIP(host).IsUnspecified():
		return net.JoinHostPort("127.0.0.1", port)
	}
	return listen
}

// askPort asks a proxy or a fleet page. An older release has no such path, but has its recent lines.
func askPort(cmd *cobra.Command, in cli.LogInput) (found roster.Roster, err error) {
	in.Admin = cmp.Or(in.Admin, ownPort(os.Getenv("ACKPROXY_ADMIN_LISTEN")))
	base, err := settings.AdminURL(in.Admin)
	if err != nil {
		return found, cli.Misused("--admin: %w", err)
	}
	ctx, cancel := context.WithTimeout(cli.ContextOf(cmd), answerTime)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/status", nil)
	if err != nil {
		return found, cli.Misused("--admin: %w", err)
	}
	answer, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request) // without a proxy from the environment
	if err != nil {
		return found, cli.ReadFailed(fmt.Errorf("no ackproxy answers at %s: %w (use --admin to set its address, or --from for an audit topic)", request.Host, err))
	}
	defer answer.Body.Close()
	if answer.StatusCode == http.StatusNotFound {
		return readLines(cmd, in, time.Time{})
	}
	if answer.StatusCode != http.StatusOK {
		said, _ := io.ReadAll(io.LimitReader(answer.Body, 500)) // the status says enough without it
		return found, cli.ReadFailed(fmt.Errorf("%s answers %s: %s", request.Host, answer.Status, bytes.TrimSpace(said)))
	}
	err = json.NewDecoder(io.LimitReader(answer.Body, maxAnswer)).Decode(&found)
	if err == nil && found.Basis == "" {
		err = errors.New("it has other fields")
	}
	if err != nil {
		return found, cli.ReadFailed(fmt.Errorf("the answer of %s is no status of ackproxy: %w (check --admin)", request.Host, err))
	}
	return found, nil
}
