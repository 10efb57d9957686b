package validate

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestOnlineAsksAdvertisedAddresses(t *testing.T) {
	nobody := testkit.UnusedAddress(t)
	ours, other := clitest.Cluster(t, kfake.ClusterID("ours")), clitest.Cluster(t, kfake.ClusterID("other"))
	for _, c := range []struct {
		advertised, settings, want string
		status                     int
	}{
		{nobody, "", nobody + ": not reachable", 1},
		{other, "", "this is not broker 0 of the cluster ours", 1},
		{ours, "", ours + ": reachable", 0},
		{nobody, "nodes: {0: " + ours + "}", ours + ": reachable", 0},
	} {
		broker := testkit.Broker(t)
		broker.ControlKey(kmsg.Metadata.Int16(), func(q kmsg.Request) (kmsg.Response, error, bool) {
			broker.KeepControl()
			at := netip.MustParseAddrPort(c.advertised)
			listed := []kmsg.MetadataResponseBroker{{Host: at.Addr().String(), Port: int32(at.Port())}}
			return &kmsg.MetadataResponse{Version: q.GetVersion(), ClusterID: new("ours"), Brokers: listed}, nil, true
		})

		file := clitest.ConfigFile(t,
			fmt.Sprintf("upstream: {bootstrap: [%s], %s}", broker.ListenAddrs()[0], c.settings))
		if r := clitest.InProcess(t, "validate", "--online", "-c", file); r.Status != c.status ||
			!strings.Contains(r.Out, c.want) {
			t.Errorf("validate: got %+v, want %+v", r, c)
		}
	}
}

func TestOnlineFindsASharedAddress(t *testing.T) {
	first := testkit.Broker(t, kfake.NumBrokers(2)).ListenAddrs()[0]
	file := clitest.ConfigFile(t, fmt.Sprintf("upstream: {bootstrap: [%s], nodes: {1: %[1]s}}", first))
	if r := clitest.InProcess(t, "validate", "--online", "-c", file); r.Status != 1 ||
		!strings.Contains(r.Out, "0 and 1 both have the address") {
		t.Errorf("validate: got status %d, want 1 for the shared address\n%s%s", r.Status, r.Out, r.Err)
	}
}

func TestOnlinePassesDeadBrokersBehindABalancer(t *testing.T) {
	balancer := testkit.BalancerWithDeadBrokers(t, testkit.Broker(t).ListenAddrs()[0], nil, testkit.AfterRequest)
	file := clitest.ConfigFile(t, fmt.Sprintf("upstream: {bootstrap: [%s]}", balancer))
	if r := clitest.InProcess(t, "validate", "--online", "-c", file); r.Status != 0 {
		t.Errorf("want status 0, got %d\n%s%s", r.Status, r.Out, r.Err)
	}
}

// Another proxy before the brokers may turn an API off by offering it in "versions 1 to 0".
func TestOnlineTellsAControllerFromAnOldBroker(t *testing.T) {
	const controller, oldBroker = "KRaft controller", "came with Kafka 4.1"
	for key, isController := range map[kmsg.Key]bool{kmsg.BrokerHeartbeat: true, kmsg.Produce: false} {
		broker := testkit.Broker(t)
		broker.ControlKey(kmsg.ApiVersions.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
			broker.KeepControl()
			response := request.ResponseKind().(*kmsg.ApiVersionsResponse)
			response.ApiKeys = []kmsg.ApiVersionsResponseApiKey{{ApiKey: key.Int16()}}
			return response, nil, true
		})

		r := clitest.InProcess(t, "validate", "--online", "-c",
			clitest.ConfigFile(t, fmt.Sprintf("upstream: {bootstrap: [%s]}", broker.ListenAddrs()[0])))
		if r.Status != 1 || strings.Contains(r.Out, controller) != isController ||
			strings.Contains(r.Out, oldBroker) == isController {
			t.Errorf("with the API %s: got %+v, want status 1, and a controller: %v", key.Name(), r, isController)
		}
	}
}

func TestOnlineFindsAnEmptyRangeOfVersions(t *testing.T) {
	broker := testkit.Broker(t)
	broker.ControlKey(kmsg.ApiVersions.Int16(), func(q kmsg.Request) (kmsg.Response, error, bool) {
		broker.KeepControl()
		answer := q.ResponseKind().(*kmsg.ApiVersionsResponse)
		answer.ApiKeys = []kmsg.ApiVersionsResponseApiKey{
			{ApiKey: kmsg.ShareGroupHeartbeat.Int16(), MinVersion: 1, MaxVersion: 1},
			{ApiKey: kmsg.ShareGroupDescribe.Int16(), MinVersion: 1, MaxVersion: 1},
			{ApiKey: kmsg.ShareFetch.Int16(), MinVersion: 1, MaxVersion: 0},
			{ApiKey: kmsg.ShareAcknowledge.Int16(), MinVersion: 1, MaxVersion: 0},
		}

		answer.FinalizedFeaturesEpoch = 1
		answer.FinalizedFeatures = []kmsg.ApiVersionsResponseFinalizedFeature{
			{Name: "share.version", MinVersionLevel: 1, MaxVersionLevel: 1},
		}
		return answer, nil, true
	})

	address := broker.ListenAddrs()[0]
	r := clitest.InProcess(t, "validate", "--online", "-c",
		clitest.ConfigFile(t, fmt.Sprintf("upstream: {bootstrap: [%s]}", address)))
	if r.Status != 1 {
		t.Errorf("status %d, want 1", r.Status)
	}

	for _, want := range []string{"ShareFetch (key 78) is missing", "ShareAcknowledge (key 79) is missing",
		address + ` offers it in "versions 1 to 0"`, "another proxy"} {
		if !strings.Contains(r.Out, want) {
			t.Errorf("want %q in\n%s%s", want, r.Out, r.Err)
		}
	}

	if strings.Contains(r.Out, "(key 78): versions") {
		t.Errorf("want no versions listed for a missing API:\n%s", r.Out)
	}
}
