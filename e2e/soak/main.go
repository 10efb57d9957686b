// Command soak runs share consumers through faults of brokers, network and proxies. Each proxied member has a direct one as
// its control, and Prometheus watches with the shipped rules. All of it runs in network namespaces of its own,
// which have no route to anywhere else.
//
// A rule and a plugin give each rejected record another try. The step new-rules replaces the rule; then the plugin and
// both rules must have acted for each proxied member. In pause, rate and fit-lock, rules limit the fetches of all
// proxied groups. The run ends if a member gets a record during the pause, more than its rate, or less than half of
// what it may get.
//
// A row fails if the median pause behind a proxy is above 1.2 times the direct one plus 5 s, or above 5 s for a restart
// of the proxy (10 s for the longest). Direct members can recover before their time-out by chance: librdkafka does when
// it refreshes its metadata every 300 s. So a step that fails only the comparison with them is repeated once, and the
// repeat must pass. A row also fails if a proxied member does not fail over within 200 s, if a record is never
// finished, or if audit topic and dead letters differ from the members' ledgers. In nat-idle+frozen:3, librdkafka can
// stall without a proxy, too, so only its ledgers count. In nat-idle-45s+frozen:3, the direct pause counts as 60 s at
// most.
//
// The run also fails if "audit verify" does, or for a page that no fault explains. A fault with an alert must raise it
// within six minutes, with at most two pages. These must end within three minutes after the fault, or 15 after a loss.
// One report of the whole run must name each pause of 12 s or more that a fault has caused behind a proxy, and no stall
// that the ledgers lack. It may omit a pause below 20 s that a delivery to a closed connection has split, or that has
// room for fewer than ten of the member's usual deliveries. So only an idle machine tests the short pauses.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

type options struct {
	faults  string
	seed    uint64
	members int
	rate    float64
	tls     bool
	stay    time.Duration
	program string
	from    string
}

// isolated is the variable that tells the program that it has namespaces of its own.
const isolated = "SOAK_ISOLATED"

func main() {
	var o options
	flag.StringVar(&o.faults, "faults", strings.Join(allFaults, ","), "the faults to run in turn; with A+B, B happens during A")
	flag.Uint64Var(&o.seed, "seed", 0, "shuffles the faults, and chooses the records' times; 0 keeps the order")
	flag.IntVar(&o.members, "members", 3, "members for each library and path; with 0, only the brokers run")
	flag.Float64Var(&o.rate, "rate", 3, "records a second")
	flag.BoolVar(&o.tls, "tls", false, "brokers and gateway use TLS")
	flag.DurationVar(&o.stay, "stay", 0, "run no fault, but stay up so long for faults by hand")
	flag.StringVar(&o.program, "program", "", "path of another ackproxy than that of the checkout")
	flag.StringVar(&o.from, "from", "", "path of an older ackproxy: the proxies begin with it, have no rule or plugin, and the first fault is upgrade")
	flag.Usage = usage
	flag.Parse()
	log.SetFlags(log.Ltime)

	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	if err := run(ctx, o); err != nil {
		log.Fatal("soak: ", err)
	}
}

func usage() {
	fmt.Fprint(os.Stderr, "Examples:\n  make soak\n  make soak SOAK='-faults silent:2 -tls'\n  make soak SOAK='-stay 1h -members 1'\n\nFlags:\n")
	flag.PrintDefaults()
	fmt.Fprint(os.Stderr, "\n", faultHelp())
}

func run(ctx context.Context, o options) error {
	plan, err := parsePlan(o.faults, o.seed)
	if err != nil {
		return err
	}
	if o.from != "" {
		upgrade, _ := parseInjection("upgrade")
		plan = slices.Insert(plan, 0, step{upgrade})
	}
	if o.rate <= 0 || o.members < 0 || o.members == 0 && o.stay == 0 {
		return errors.New("-rate and -members must be above 0; only with -stay can -members be 0")
	}
	if os.Getenv(isolated) == "" {
		return isolate(ctx, o)
	}
	r := &rig{options: o}
	defer r.close()
	if err := r.start(ctx); err != nil {
		return err
	}
	if o.stay > 0 {
		return r.serveByHand(ctx)
	}

	// A report tells a pause from an idle queue by the flow before it.
	if plan[0].String() != "none" {
		if err := kafka.Sleep(ctx, time.Minute); err != nil {
			return err
		}
	}

	var periods []period
	var checkpoints []checkpoint
	var repeated []string
	for _, s := range plan {
		more, err := runWithRepeat(r.row, func(a attempt) ([]period, error) { return r.runAttempt(ctx, s, a) })
		if err != nil {
			return err
		}
		periods = append(periods, more...)
		if more[0].attempt == firstOfTwo {
			repeated = append(repeated, s.String())
		}
		checkpoints = append(checkpoints, r.checkpoint(ctx, more[0]))
		printCheckpoints(os.Stderr, checkpoints[len(checkpoints)-1:])
	}
	alerts := r.awaitQuiet(ctx)
	found, err := r.findingsSince(ctx, r.producer.began)
	if err != nil {
		return fmt.Errorf("report: %w", err)
	}
	stored, err := r.finish(ctx)
	if err != nil {
		return err
	}
	ledgersOK := r.printTable(os.Stdout, periods, stored)
	changesOK := r.printChanges(os.Stdout, stored)
	alertsOK := printAlerts(os.Stdout, r.happened, alerts)
	reportOK := r.printStalls(os.Stdout, periods, stored, found)
	printCheckpoints(os.Stdout, checkpoints)
	logOK := r.verify(ctx, os.Stdout)
	fmt.Printf("\nsteps=%d repeated=%d %s\n", len(plan), len(repeated), strings.Join(repeated, " "))
	if !ledgersOK || !changesOK || !alertsOK || !reportOK || !logOK {
		return fmt.Errorf("not all rows are ok; the logs are in %s", r.dir)
	}
	return os.RemoveAll(r.dir)
}

// isolate installs what needs a network, and then runs the program again in new namespaces.
func isolate(ctx context.Context, o options) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("network namespaces need root")
	}
	if err := errors.Join(kafka.Need("ip", "iproute2"), kafka.Need("nft", "nftables"), kafka.Need("prometheus", "prometheus"), client.Install(ctx)); err != nil {
		return err
	}
	if o.program == "" {
		o.program, err = gateway.PlainProgram()
		if err != nil {
			return err
		}
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return err
	}
	args := append([]string{unshare, "--net", "--mount", self, "-program", o.program}, os.Args[1:]...)
	return syscall.Exec(unshare, args, append(os.Environ(), isolated+"=1"))
}
