package endpoints

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy"
)

// Config is the configuration of the policy.
type Config struct {
	Rules []Rule `yaml:"rules" help:"the first rule that matches a client decides which addresses it gets"`
}

// Rule says which addresses some clients get. Fields that are not set change nothing.
type Rule struct {
	Match     Match  `yaml:"match"`
	Advertise string `yaml:"advertise" expand:"text" help:"host name of every broker; {id} stands for the broker's id"`
	Ports     struct {
		Base settings.Port `yaml:"base" help:"broker N has the port base + N"`
	} `yaml:"ports"`
	Nodes map[int32]string `yaml:"nodes" expand:"text" help:"complete addresses by broker id; they override advertise and ports"`

	table policy.Table // made from the fields above
}

// Match selects the clients that a rule applies to. Fields that are not set match every client. If a field has several
// values, one of them must match.
type Match struct {
	Principal []pattern.Pattern `yaml:"principal" single:"ok" help:"user authenticated with SASL or mTLS, as in User:alice; \"\" matches unauthenticated clients"`
	Listener  []pattern.Pattern `yaml:"listener" single:"ok" help:"the proxy's listener that the client uses: bootstrap, or broker-2 for broker 2"`
	Client    []pattern.Network `yaml:"client" single:"ok" help:"IP addresses and networks of the client"`
	ClientID  []pattern.Pattern `yaml:"client_id" single:"ok" help:"client id"`
}

// New creates a policy from its configuration:
//
//	{"rules": [
//	  {"match": {"principal": "User:edge-*", "client": ["10.0.0.0/8"], "client_id": "edge-*"},
//	   "advertise": "{id}.zone-a.example.com", "ports": {"base": 29100}, "nodes": {"1": "special.example.com:9092"}}]}
//
// The first rule that matches the client applies. advertise is the host for every broker; {id} is replaced by the
// broker's id. The port is ports.base plus the broker's id. nodes has complete addresses, which take precedence.
// Settings that are left out change nothing. Every validation error is reported as a *policy.ConfigError.
func New(name string, config []byte) (*Policy, error) {
	c, errs := settings.ReadOptional[Config](config)
	if len(c.Rules) == 0 && len(errs.All) == 0 {
		errs.Add("rules", "there is no rule",
			"write rules: [{match: {client: [10.0.0.0/8]}, advertise: kafka.example.com}]")
	}

	catchAll := -1 // index of the first rule that matches every client
	for i, r := range c.Rules {
		key := fmt.Sprintf("rules[%d]", i)
		if catchAll >= 0 {
			errs.Add(key, fmt.Sprintf("the rule is never used: rules[%d] is for everyone", catchAll),
				"put it before the other rule")
		}
		if r.Match.matchesEveryClient() && !errs.Has(key) {
			catchAll = i
		}
	}

	if err := errs.Err(); err != nil {
		return nil, err
	}
	return &Policy{name: name, rules: c.Rules}, nil
}

// Validate implements settings.Validator.
func (m *Match) Validate(errs *settings.Mistakes, key string) {
	for _, list := range []struct {
		name  string
		empty bool
	}{
		{"principal", isSetButEmpty(m.Principal)},
		{"listener", isSetButEmpty(m.Listener)},
		{"client", isSetButEmpty(m.Client)},
		{"client_id", isSetButEmpty(m.ClientID)},
	} {
		if list.empty {
			errs.Add(settings.Join(key, list.name), "an empty list matches nothing", "write a value, or remove the key")
		}
	}

	for i, p := range m.Principal {
		p.Principal(errs, fmt.Sprintf("%s.principal[%d]", key, i))
	}

	for i, p := range m.Listener {
		p.Possible(errs, fmt.Sprintf("%s.listener[%d]", key, i),
			"no listener: the listeners are bootstrap, and broker-1 for broker 1",
			"write bootstrap, broker-1 or broker-*", "bootstrap", "broker-*")
	}
}

func isSetButEmpty[T any](list []T) bool { return list != nil && len(list) == 0 }

// Validate implements settings.Validator. It also creates the table.
func (r *Rule) Validate(errs *settings.Mistakes, key string) {
	r.table = policy.Table{Host: r.Advertise, PortBase: int32(r.Ports.Base)}
	if err := r.table.Check(); err != nil {
		errs.Add(key+".advertise", err.Error(),
			"write a name or an address, without a port; {id} stands for the broker's id")
	}
	r.table.Nodes = parseBrokerEndpoints(errs, key+".nodes", r.Nodes)
	changesNothing := r.Advertise == "" && r.Ports.Base == 0 && len(r.Nodes) == 0
	if changesNothing && !errs.Has(key) {
		errs.Add(key, "the rule changes nothing", "write advertise, ports or nodes")
	}
}

func parseBrokerEndpoints(errs *settings.Mistakes, key string, addresses map[int32]string) map[int32]policy.Endpoint {
	endpoints := map[int32]policy.Endpoint{}
	for _, id := range slices.Sorted(maps.Keys(addresses)) {
		nodeKey := settings.Join(key, strconv.Itoa(int(id)))
		host, text, err := net.SplitHostPort(addresses[id])
		port, portErr := strconv.ParseUint(text, 10, 16)
		e := policy.Endpoint{Host: host, Port: int32(port)}
		table := policy.Table{Nodes: map[int32]policy.Endpoint{id: e}}

		isValid := err == nil && portErr == nil && table.Check() == nil && !strings.Contains(host, "{")
		switch {
		case errs.Has(nodeKey):
		case !isValid:
			errs.Add(nodeKey, fmt.Sprintf("%q is not an address that clients can connect to", addresses[id]),
				"write host:port")
		default:
			endpoints[id] = e
		}
	}

	return endpoints
}
