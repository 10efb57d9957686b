package rules

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config/ruleedit"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// minPause outlasts the time that a proxy needs to read its file.
const minPause = 5 * time.Second

// NewPause returns the command "pause".
func NewPause() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pause GROUP",
		Short: "Pause a share group, or remove a pod from the group",
		Long: `Add a rule that pauses a share group. Its members get no new records, and finish the records that
they hold. Delivery counts do not increase, and no client sees an error. "ackproxy resume" ends the
pause, and so does --for. For an hour after that, slow start fits their batches to the lock.

With --pod, only the members behind that proxy are paused. They also leave the group, so that the
others get their partitions. --all-out removes all members from the group, which an offset reset
requires. A second pause of a group, or of the same pod, replaces the first.

` + sharedHelp,
		Example: `  ackproxy pause payouts --for 30m
  ackproxy pause payouts --wait --note 'Ops: the database is being upgraded' --configmap shop/ackproxy-rules
  ackproxy pause thumbnails --pod thumbnails-7d9f-x2k4q --configmap shop/ackproxy-rules`,
		Args: cobra.ExactArgs(1),
	}

	var p ruleedit.Pause
	var length string
	var wait bool
	f := cmd.Flags()
	f.StringVar(&length, "for", "", "end the pause after this `DURATION`, such as 30m (default: at ackproxy resume)")
	f.BoolVar(&wait, "wait", false, "also wait until the members hold no records")
	f.StringVar(&p.Note, "note", "",
		"`TEXT` for status, report and the audit log (default: the running pause's note, or your user name)")
	f.BoolVar(&p.NoSlowStart, "no-ease", false,
		"disable slow start after the pause, for bulk work and for Quarkus without retry-max-wait=1")
	f.StringVar(&p.Pod, "pod", "",
		"remove from the group only the members of the sidecar with this `NAME`, as in ackproxy status")
	f.BoolVar(&p.RemoveAllMembers, "all-out", false, "remove all members from the group")
	cmd.MarkFlagsMutuallyExclusive("pod", "all-out")
	o := addFlags(cmd)
	o.addForceFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		p.Group = args[0]
		if err := checkGroupAndPodNames(cmd, p.Group, p.Pod); err != nil {
			return err
		}

		if cmd.Flags().Changed("for") {
			d, err := settings.ParseDuration(length)
			if err != nil || d < minPause {
				return cli.UsageErrorf("--for: write a duration of at least %v, such as 30m or 2h", minPause)
			}
			p.Until = time.Now().Add(d).Round(time.Second)
		}

		if _, err := p.Entry(); err != nil {
			return cli.UsageErrorf("%s", term.Visible(err.Error()))
		}

		var user string
		hasNote := cmd.Flags().Changed("note")
		plan := func(d *ruleedit.Document) (change, error) {
			if !hasNote {
				p.Note = cmp.Or(runningNote(d, p.Name()), user)
			}
			return planPause(d, &p)
		}
		lookUpUser := func(e *edit) {
			if !hasNote {
				user = e.userForNote()
			}
		}

		return o.runEdit(cmd, request{
			plan:          plan,
			onStoreKnown:  lookUpUser,
			waitsForDrain: wait,
			successText:   describePause(&p),
			undoCommand:   commandForSameTarget(cmd, []string{"resume"}, args, cli.GivenFlags(cmd, "pod")...),
		})
	}
	return cmd
}

func planPause(d *ruleedit.Document, p *ruleedit.Pause) (change, error) {
	if old := d.Rule(p.Name()); old != nil {
		if _, added := ruleedit.PauseFromRule(old); !added {
			return change{}, fmt.Errorf("its rule %s is not one that this command has added (rename it)", old.Name)
		}
	}
	entry, err := p.Entry()
	return change{add: []*ruleedit.Entry{entry}}, err
}

func checkGroupAndPodNames(cmd *cobra.Command, group, pod string) error {
	if err := ruleedit.CheckName(group); err != nil {
		return cli.UsageErrorf("the group %q: %w", group, err)
	}
	if err := ruleedit.CheckName(pod); err != nil && cmd.Flags().Changed("pod") {
		return cli.UsageErrorf("--pod %q: %w", pod, err)
	}
	return nil
}

func describePause(p *ruleedit.Pause) string {
	group := term.Visible(p.Group)
	text := "Group " + group + " is paused"
	if p.Pod != "" {
		text = fmt.Sprintf("The members of %s on %s get no records, and leave the group with their next heartbeat",
			group, term.Visible(p.Pod))
	} else if p.RemoveAllMembers {
		text = fmt.Sprintf("The members of %s get no records, and leave the group with their next heartbeat", group)
	}

	if p.Until.IsZero() {
		return text + "."
	}
	return text + ", until " + p.Until.Local().Format(time.DateTime+" MST") + "."
}

// NewResume returns the command "resume".
func NewResume() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resume GROUP",
		Short: "Resume a share group, and let removed members rejoin",
		Long: `Remove the rules that "ackproxy pause" has added for a share group: the pause of the group, and the
removal of any pods. Other rules that pause the group stay, and the command lists them.

For the next hour, slow start gives each member only what it finishes in half a lock duration. Proxies
that start later learn that from a second file, which is named like the rules file plus ".ended".

` + sharedHelp,
		Example: `  ackproxy resume payouts
  ackproxy resume thumbnails --pod thumbnails-7d9f-x2k4q --configmap shop/ackproxy-rules`,
		Args: cobra.ExactArgs(1),
	}

	pod := cmd.Flags().String("pod", "", "resume only the members of the sidecar with this `NAME`")
	noEase := cmd.Flags().Bool("no-ease", false, "disable slow start, including a slow start that is already active")
	o := addFlags(cmd)
	o.addForceFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkGroupAndPodNames(cmd, args[0], *pod); err != nil {
			return err
		}

		plan := func(d *ruleedit.Document) (change, error) {
			c := planResume(d, args[0], *pod)
			if !*noEase {
				return c, nil
			}
			entry, err := (&ruleedit.Pause{Group: args[0], Pod: *pod, NoSlowStart: true}).Entry()
			if err != nil {
				return c, err
			}
			c.noSlowStart = &entry.Rule
			return c, nil
		}
		return o.runEdit(cmd, request{plan: plan})
	}
	return cmd
}

func planResume(d *ruleedit.Document, group, pod string) change {
	c := change{resumes: &ruleedit.Pause{Group: group, Pod: pod}}
	for i := range d.Rules {
		p, added := ruleedit.PauseFromRule(&d.Rules[i])
		pausesGroup := added && p.Group == group
		if pausesGroup && (pod == "" || p.Pod == pod) {
			c.remove = append(c.remove, &d.Rules[i])
		}
	}
	return c
}
