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
// The first rule that matches the client applies. advertise is the host for every broker; {id} is replaced by the broker's id. The port is ports.base plus the broker's id. nodes has complete addresses, which take precedence. Settings that are left out change nothing. Every validation error is reported as a *policy.ConfigError.
func New(name string, config []byte) (*Policy, error) {
	c, m := settings.ReadOptional[Config](config)
	if len(c.Rules) == 0 && len(m.All) == 0 {
		m.Add("rules", "there is no rule", "write rules: [{match: {client: [10.0.0.0/8]}, advertise: kafka.example.com}]")
	}
	all := -1 // index of the first rule that matches every client
	for i, r := range c.Rules {
		key := fmt.Sprintf("rules[%d]", i)
		if all >= 0 {
			m.Add(key, fmt.Sprintf("the rule is never used: rules[%d] is for everyone", all), "put it before the other rule")
		}
		if r.Match.everyone() && !m.Has(key) {
			all = i
		}
	}
	if err := m.Err(); err != nil {
		return nil, err
	}
	return &Policy{name: name, rules: c.Rules}, nil
}

// Validate implements settings.Validator.
func (r *Match) Validate(m *settings.Mistakes, key string) {
	for _, list := range []struct {
		name  string
		empty bool
	}{{"principal", isEmpty(r.Principal)}, {"listener", isEmpty(r.Listener)}, {"client", isEmpty(r.Client)}, {"client_id", isEmpty(r.ClientID)}} {
		if list.empty {
			m.Add(settings.Join(key, list.name), "an empty list matches nothing", "write a value, or remove the key")
		}
	}
	for i, p := range r.Principal {
		p.Principal(m, fmt.Sprintf("%s.principal[%d]", key, i))
	}
	for i, p := range r.Listener {
		p.Possible(m, fmt.Sprintf("%s.listener[%d]", key, i), "no listener: the listeners are bootstrap, and broker-1 for broker 1",
			"write bootstrap, broker-1 or broker-*", "bootstrap", "broker-*")
	}
}

func isEmpty[T any](list []T) bool { return list != nil && len(list) == 0 }

// Validate implements settings.Validator. It also creates the table.
func (r *Rule) Validate(m *settings.Mistakes, key string) {
	r.table = policy.Table{Host: r.Advertise, PortBase: int32(r.Ports.Base)}
	if err := r.table.Check(); err != nil {
		m.Add(key+".advertise", err.Error(), "write a name or an address, without a port; {id} stands for the broker's id")
	}
	r.table.Nodes = nodes(m, key+".nodes", r.Nodes)
	changesNothing := r.Advertise == "" && r.Ports.Base == 0 && len(r.Nodes) == 0
	if changesNothing && !m.Has(key) {
		m.Add(key, "the rule changes nothing", "write advertise, ports or nodes")
	}
}

func nodes(m *settings.Mistakes, key string, in map[int32]string) map[int32]policy.Endpoint {
	out := map[int32]policy.Endpoint{}
	for _, id := range slices.Sorted(maps.Keys(in)) {
		at := settings.Join(key, strconv.Itoa(int(id)))
		host, text, err := net.SplitHostPort(in[id])
		port, bad := strconv.ParseUint(text, 10, 16)
		e := policy.Endpoint{Host: host, Port: int32(port)}
		one := policy.Table{Nodes: map[int32]policy.Endpoint{id: e}}
		isValid := err == nil && bad == nil && one.Check() == nil && !strings.Contains(host, "{")
		switch {
		case m.Has(at):
		case !isValid:
			m.Add(at, fmt.Sprintf("%q is not an address that clients can connect to", in[id]), "write host:port")
		default:
			out[id] = e
		}
	}
	return out
}
