package status

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/proxies"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
)

func readRosterFromTopic(cmd *cobra.Command, from *cli.From, since time.Time) (roster.Roster, error) {
	topic, _, err := from.Open(cmd)
	if err != nil {
		return roster.Roster{}, err
	}
	defer topic.Close()

	period := roster.DefaultRetention
	if !since.IsZero() {
		period = time.Since(since)
	}

	found, err := proxies.FromTopic(cli.ContextOf(cmd), topic, period)
	if errors.Is(err, kafkalog.ErrNoIndex) {
		return readRosterWithoutIndex(cmd, topic, time.Now().Add(-period), err)
	}
	return found, cli.ReadFailed(err)
}

func readRosterWithoutIndex(
	cmd *cobra.Command,
	topic *kafkalog.Topic,
	since time.Time,
	indexErr error,
) (roster.Roster, error) {
	defer cli.ShowProgress(cmd, topic)()
	var runs roster.Runs
	read, err := topic.Lines(cli.ContextOf(cmd), since, time.Time{}, runs.AddLine)
	if err != nil {
		return roster.Roster{}, cli.ReadFailed(err)
	}
	found := runs.Roster(roster.View{Now: time.Now(), Since: since, Basis: roster.FromEvents})
	found.AddUnread("the heartbeats, so idle proxies are missing: "+indexErr.Error(), read.Offline)
	return found, nil
}

func readRosterFromLog(cmd *cobra.Command, in cli.LogInput, since time.Time) (roster.Roster, error) {
	log, err := in.Open(cmd)
	if err != nil {
		return roster.Roster{}, err
	}
	found, err := proxies.FromLines(log, since)
	return found, cli.ReadFailed(err)
}

func queryRosterFromAdminPort(cmd *cobra.Command, in cli.LogInput) (roster.Roster, error) {
	base, err := cli.LocalAdminURL(in.Admin)
	if err != nil {
		return roster.Roster{}, err
	}
	found, err := proxies.FromPort(cli.ContextOf(cmd), base)
	if _, silent := errors.AsType[*proxies.NoResponseError](err); silent {
		err = fmt.Errorf("%w (use --admin to set its address, or --from for an audit topic)", err)
	}
	return found, cli.ReadFailed(err)
}
