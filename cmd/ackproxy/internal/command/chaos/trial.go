//go:build !nochaos

package chaos

import (
	"cmp"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app/portrange"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/chaos/consumertest"
	"github.com/ackproxy/ackproxy/internal/kafka/topicname"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

const testHelp = `Test a share consumer with faults. For each scenario, the command starts a broker, fills a topic,
runs your consumer behind a proxy that injects the faults, and checks the result.

SCENARIO is the name of a built-in scenario (see "ackproxy chaos list"), a file, or all for the
built-in ones. all includes produce-errors only with --evidence-topic.

The consumer finds the broker in KAFKA_BOOTSTRAP_SERVERS. In commands you can also write
{bootstrap}, {topic}, {group}, {member} (1, 2 and so on) and {dir} (an empty directory for each
scenario). The consumer gets SIGTERM once the group has settled all records.

To find lost and repeated work, the test needs evidence. Let your consumer print the key of each
record when it has processed the record, or use --evidence-topic or --evidence-command. Without
evidence, only acknowledgements are judged, and the other checks read "not checked".

Most scenarios allow that a record is processed again, and only say how often that happened. If your
consumer must work exactly once, add --no-duplicates.

A check also reads "not checked" if a fault has not reached the consumer, or if the evidence is not
sound, for example because each key is logged twice. It then names the cause and the remedy. To
tell, the command may run your consumer once more without faults. In CI, use --strict.

Exit codes:
  0  the consumer does what each scenario expects
  1  the consumer does not, or could not be tested
  2  a scenario, the records or the command line are wrong`

const maxMembers = 16

// testCommand is "chaos test" with its flags.
type testCommand struct {
	consumertest.Options
	cmd                                           *cobra.Command
	format                                        cli.OutputFormat
	seed                                          int
	recordsPath, topic, group, logPath, junitPath string
	pattern                                       string
	fixedLock                                     map[*chaos.Scenario]bool // the scenario names its lock
	verbose, allowDuplicates, noDuplicates        bool
}

func newChaosTestCmd() *cobra.Command {
	c := &testCommand{fixedLock: map[*chaos.Scenario]bool{}}
	c.Baselines = consumertest.Baselines{}
	c.cmd = &cobra.Command{
		Use:   "test SCENARIO... [flags] -- COMMAND...",
		Short: "Test a share consumer with faults",
		Long:  testHelp,
		Example: `  ackproxy chaos test lost-replies -- ./my-consumer --bootstrap {bootstrap} --topic {topic} --group {group}
  ackproxy chaos test all --strict --junit chaos.xml -- ./my-consumer
  ackproxy chaos test consumer-crash --evidence-pattern processed --ports 20000-20099 -- ./my-consumer
  ackproxy chaos test mine.yaml -o json --log audit.jsonl -- java -jar my-consumer.jar {bootstrap}`,
		Args: cobra.MinimumNArgs(2),
		RunE: func(_ *cobra.Command, args []string) error { return c.run(args) },
	}

	f := c.cmd.Flags()
	f.BoolVar(&c.Strict, "strict", false, "fail if something was not checked")
	f.BoolVar(&c.allowDuplicates, "allow-duplicates", false,
		"let the consumer process a record more than once in every scenario")
	f.BoolVar(&c.noDuplicates, "no-duplicates", false,
		"fail in every scenario if the consumer processes a record more than once")
	f.IntVar(&c.Members, "members", 1, fmt.Sprintf("run `N` processes of the consumer, at most %d", maxMembers))
	f.StringVar(&c.recordsPath, "records", "",
		"fill the topic from `FILE`: JSON lines with key, value or value_base64, and headers")
	f.StringVar(&c.topic, "topic", "", "the consumer reads the topic `NAME` instead of the scenario's (orders)")
	f.StringVar(&c.group, "group", "", "the consumer joins the share group `NAME` instead of the scenario's (orders)")
	f.StringSliceVar(&c.OutputTopics, "output-topic", nil,
		"also create the topics `NAME,NAME`, which the consumer writes to")
	f.StringVar(&c.EvidenceTopic, "evidence-topic", "",
		"create the topic `NAME`, and count a record as processed if its key is there")
	f.StringVar(&c.EvidenceCommand, "evidence-command", "",
		"shell `COMMAND` that prints the keys of the processed records, one per line")
	f.StringVar(&c.pattern, "evidence-pattern", "",
		"count only the lines or output records that match `REGEXP`, as in 'processed'")
	f.StringVar(&c.SetupCommand, "setup-command", "",
		"shell `COMMAND` to run before each scenario, for example to empty a table")
	cli.AddKafkaFlags(c.cmd)
	f.StringSlice("upstream", nil,
		"use the Kafka brokers at `ADDR,ADDR` instead of starting one; the topic must not exist yet")
	f.StringVar(&c.Compression, "compression", "none",
		"compress the records with `CODEC`: none, gzip, snappy, lz4 or zstd")
	f.Var(&c.Ports, "ports", portrange.Usage+" (default: any free ports)")
	f.IntVar(&c.seed, "seed", 0, "use the seed `N` instead of the scenario's")
	f.StringVar(&c.junitPath, "junit", "", "write a JUnit XML report to `FILE`")
	f.StringVar(&c.logPath, "log", "",
		"write the proxy's audit log to `FILE`; several scenarios add their numbers and names to it")
	f.BoolVarP(&c.verbose, "verbose", "v", false, "show the consumer's output on standard error")
	c.format.Flag(c.cmd)
	return c.cmd
}

// run checks all input before it starts anything.
func (c *testCommand) run(args []string) error {
	dash := c.cmd.ArgsLenAtDash()
	if dash < 1 || dash == len(args) {
		return cli.UsageErrorf("write the scenario, then -- and the command that starts your consumer")
	}

	c.Warn = newWarningPrinter(c.cmd)
	c.WatchBrokers = func(connection []kgo.Opt) []kgo.Opt { return cli.WatchBrokers(c.cmd, connection) }
	c.Command = args[dash:]
	if c.verbose {
		c.Output = c.cmd.ErrOrStderr()
	}
	if err := cmp.Or(c.checkFlags(), c.compileEvidencePattern(), c.readRecords()); err != nil {
		return err
	}

	var reports []*scenarioReport
	for _, name := range c.expandScenarioNames(args[:dash]) {
		s, _, err := readScenario(c.cmd, name, c.applyFlagsToScenario)
		if err != nil {
			return err
		}
		reports = append(reports, &scenarioReport{Name: name, scenario: s})
	}

	if _, err := exec.LookPath(c.Command[0]); err != nil && c.SetupCommand == "" &&
		!strings.Contains(c.Command[0], "{") {
		return cli.Failed(fmt.Errorf("the consumer does not start: %w", err))
	}
	return c.runScenarios(reports)
}

const topicHint = "write up to 249 letters, digits, dots, hyphens and underscores"

func (c *testCommand) checkFlags() (err error) {
	switch {
	case c.Members < 1 || c.Members > maxMembers:
		return cli.UsageErrorf("--members: write 1 to %d", maxMembers)
	case c.allowDuplicates && c.noDuplicates:
		return cli.UsageErrorf("write --allow-duplicates or --no-duplicates, not both")
	case c.EvidenceTopic != "" && c.EvidenceCommand != "":
		return cli.UsageErrorf("write --evidence-topic or --evidence-command, not both")
	}

	if _, known := consumertest.Compressions[c.Compression]; !known && c.Compression != "" {
		return cli.UsageErrorf("--compression: write none, gzip, snappy, lz4 or zstd")
	}

	c.Upstream, err = cli.UpstreamOfFlags(c.cmd)
	if err != nil {
		return err
	}

	ports := 2 * c.Members // each member's proxy has a bootstrap port, and one for each broker
	if c.Upstream == nil {
		ports++
	}
	if err := c.Ports.Require(ports); err != nil {
		return cli.UsageErrorf("%w", err)
	}

	c.OutputTopics = strings.Fields(strings.Join(c.OutputTopics, " "))
	for _, name := range append([]string{c.topic, c.EvidenceTopic}, c.OutputTopics...) {
		if name != "" && !topicname.IsLegal(name) {
			return cli.UsageErrorf("%q is not the name of a topic: %s", name, topicHint)
		}
	}
	return nil
}

func (c *testCommand) compileEvidencePattern() (err error) {
	if c.pattern == "" {
		return nil
	}
	c.EvidencePattern, err = regexp.Compile(c.pattern)
	if err != nil {
		return cli.UsageErrorf("--evidence-pattern: %w (write a regular expression; a bracket needs \\ before it)", err)
	}
	return nil
}

func (c *testCommand) readRecords() error {
	if c.recordsPath == "" {
		return nil
	}
	text, err := readTextFile(c.recordsPath)
	if err == nil {
		c.Records, err = consumertest.ParseRecords(term.Visible(c.recordsPath), text)
	}
	if err != nil {
		return cli.UsageErrorf("%w", err)
	}
	return nil
}

// expandScenarioNames replaces "all" with the built-in scenarios that fit, and drops repeated names.
func (c *testCommand) expandScenarioNames(args []string) (names []string) {
	for _, arg := range args {
		more := []string{arg}
		if arg == "all" {
			more = slices.DeleteFunc(chaos.Presets(), func(name string) bool {
				return name == "produce-errors" && c.EvidenceTopic == ""
			})
		}
		names = append(names, slices.DeleteFunc(more, func(name string) bool {
			return slices.Contains(names, name)
		})...)
	}

	return names
}

// applyFlagsToScenario applies the flags to a scenario, and checks that it can run.
func (c *testCommand) applyFlagsToScenario(s *chaos.Scenario, m *settings.Mistakes) {
	s.Traffic.Topic, s.Traffic.Group = cmp.Or(c.topic, s.Traffic.Topic), cmp.Or(c.group, s.Traffic.Group)
	if c.cmd.Flags().Changed("seed") {
		s.Seed = c.seed
	}

	c.fixedLock[s] = m.Written("traffic.lock")
	if c.allowDuplicates {
		s.Expect.Duplicates = -1
	}
	if c.noDuplicates {
		s.Expect.Duplicates = 0
	}

	switch {
	case !topicname.IsLegal(s.Traffic.Topic):
		m.Add("traffic.topic", "is not the name of a topic", topicHint)
	case s.Traffic.Topic == c.EvidenceTopic:
		m.Add("traffic.topic", "the input is no evidence of work",
			"name a topic that the consumer writes to in --evidence-topic")
	case !consumertest.HasSignals && slices.ContainsFunc(s.Process, func(f chaos.ProcessFault) bool {
		return f.Do != chaos.Kill
	}):
		m.Add("process", "this system can only kill a process", "run this scenario on Linux or macOS")
	}
}
