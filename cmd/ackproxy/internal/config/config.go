// Package config reads the settings of ackproxy. Environment variables override the YAML file, and flags override both.
// The package reports all errors at once, with their positions. It opens no sockets and never ends the process. Start
// with Config and Load.
package config

import (
	"encoding/json"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// Config has all settings. Package settings explains the tags. A setting with a single value also has an environment
// variable: ACKPROXY_ and the path in capitals.
type Config struct {
	Listen      Listen      `yaml:"listen"`
	Upstream    Upstream    `yaml:"upstream"`
	KafkaClient KafkaClient `yaml:"kafka_client"`
	Protocol    Protocol    `yaml:"protocol"`
	Policies    []Policy    `yaml:"policies" default:"" help:"policies that decide about acknowledgements, in this order"`
	Audit       Audit       `yaml:"audit"`
	Admin       Admin       `yaml:"admin"`
	State       State       `yaml:"state"`
	Drain       Drain       `yaml:"drain"`
	Log         Log         `yaml:"log"`
	Chaos       Chaos       `yaml:"-"`
	Memory      Memory      `yaml:"-"`

	Rules       string `yaml:"rules" expand:"path" help:"rules file, whose rules change or delay acknowledgements, or limit deliveries; it adds a policy named rules, before dlq"`
	ExtraPolicy string `yaml:"extra_policy" controls:"ok" help:"an additional policy, for use in an environment variable: an entry of policies on one line, or none. It is added to the end of policies. If policies already has the same builtin, that policy runs instead, and inherits the payload setting"`
}

// Chaos says whether faults may be injected. Only flags can set it.
type Chaos struct {
	Allowed bool
	Protect []string
}

// Listen has the settings for clients.
type Listen struct {
	Mode        string      `yaml:"mode" default:"ports" one:"ports,sni" help:"how clients reach the brokers. ports: each broker has its own port; sni: each has its own name, on one port with TLS"`
	Bootstrap   ListenAddr  `yaml:"bootstrap" expand:"text" default:"127.0.0.1:19092" help:"address for the clients' bootstrap.servers; the ports for the brokers use the same host"`
	Advertise   Host        `yaml:"advertise" expand:"text" default:"127.0.0.1" help:"host name or IP address that the proxy advertises to clients, without a port; if it is not set and bootstrap names a single host, that host is used"`
	BrokerPorts BrokerPorts `yaml:"broker_ports"`
	TLS         ListenTLS   `yaml:"tls"`

	SNI           SNI           `yaml:"sni"`
	ProxyProtocol ProxyProtocol `yaml:"proxy_protocol"`
	Limits        Limits        `yaml:"limits"`
}

// BrokerPorts has the ports for the brokers.
type BrokerPorts struct {
	Base  BasePort                `yaml:"base" default:"19100" help:"broker N has the port base + N; brokers beyond port 65535 are left out; 0 takes free ports, which differ at each start"`
	Nodes map[int32]settings.Port `yaml:"nodes" default:"" help:"ports by broker id, for ids that are too large for base, as in {100001: 19101}"`
}

// Upstream has the settings for the brokers.
type Upstream struct {
	Bootstrap   []settings.HostPort         `yaml:"bootstrap" default:"localhost:9092" help:"bootstrap servers of the Kafka cluster; one reachable broker is enough"`
	Nodes       map[int32]settings.HostPort `yaml:"nodes" default:"" help:"addresses of brokers by node id; their ports are open from the start"`
	HostPattern Pattern                     `yaml:"host_pattern" expand:"text" default:"" help:"address of all other brokers, as in kafka-{id}:9092; in mode ports, the port of a broker opens once a response names the broker"`
	DialTimeout time.Duration               `yaml:"dial_timeout" default:"5s" min:"1ms" help:"timeout for connecting to a broker; a broker that sends no response for this long counts as unreachable"`
	TLS         UpstreamTLS                 `yaml:"tls"`

	ClientDefaults []kafkaclient.Defaults `yaml:"-"` // from kafka_client; never for a client's connection
	Replaced       bool                   `yaml:"-"` // a reader's flags name another cluster than its configuration
}

// Protocol has limits, and settings for unknown parts of the protocol.
type Protocol struct {
	MaxFrame            int64         `yaml:"max_frame" default:"100MiB" min:"1KiB" max:"2147483647" help:"largest request or response"`
	MaxInFlight         int           `yaml:"max_in_flight" default:"1024" min:"1" max:"1048576" help:"maximum in-flight requests per connection; at the limit, the proxy waits for a response before it reads more"`
	MaxBuffered         int64         `yaml:"max_buffered" default:"256MiB" min:"1MiB" help:"total memory for buffered requests and responses, and for acknowledgements that await a response. If not set, it shrinks to fit a memory limit"`
	KeepRecords         int64         `yaml:"keep_records" default:"64MiB" help:"total memory for delivered records that policies need, for example for dead letters. If not set, it shrinks to fit a memory limit"`
	HeaderTimeout       time.Duration `yaml:"header_timeout" default:"10s" min:"1ms" help:"time limit for receiving a message once it has begun; large messages get this time for every 64KiB"`
	UnknownAPIs         UnknownAPIs   `yaml:"unknown_apis" default:"pass" one:"pass,hide" help:"pass APIs that this version does not know, or hide them from clients"`
	SASLv0              SASLv0        `yaml:"sasl_v0" default:"known" one:"known,relay" help:"for SaslHandshake v0. known: allow only mechanisms that the proxy can decode; relay: also forward other mechanisms, without auditing these connections"`
	OAuthPrincipalClaim string        `yaml:"oauth_principal_claim" default:"sub" help:"claim of an OAuth token that names the user; the same as the brokers' sasl.oauthbearer.sub.claim.name"`
	TxnShareAcknowledge Txn           `yaml:"txn_share_acknowledge"`
}

// Txn has the API key of TxnShareAcknowledge (KIP-1289), and when to use it.
type Txn struct {
	APIKey APIKey `yaml:"api_key" default:"80" help:"API key of TxnShareAcknowledge (KIP-1289), which has no key of its own yet"`
	Arm    string `yaml:"arm" default:"auto" one:"auto,always,never" help:"when to treat api_key as TxnShareAcknowledge; auto: if a broker has share.version 3 or later"`
}

// Policy is one entry of policies: a built-in policy or a plugin.
type Policy struct {
	Name      string          `yaml:"name" help:"name of the policy in the audit log and in metrics"`
	Builtin   string          `yaml:"builtin" help:"a built-in policy: audit, dlq, endpoints or rules"`
	Plugin    Plugin          `yaml:"plugin"`
	OnFailure OnFailure       `yaml:"on_failure" one:"forward,respond,close" help:"if the policy fails or times out: forward the request, respond with an error to its acknowledgements, or close the connection. The default is forward, and respond for a policy that writes dead letters"`
	Timeout   time.Duration   `yaml:"timeout" help:"how long a decision may take; the default is what the policy declares"`
	DryRun    bool            `yaml:"dry_run" help:"for rules or a plugin: change nothing, even if the policy fails, and record in the audit log what the policy would have done"`
	Config    json.RawMessage `yaml:"config" help:"settings of the policy"`

	settings PolicySettings // Config in parsed form; plugins and checksums need the JSON
}

// Plugin is a policy in a program of its own.
type Plugin struct {
	Stock     string       `yaml:"stock" one:"audit,dlq,endpoints" help:"run a built-in policy in a separate process, from the ackproxy binary itself; it needs no path and no sha256"`
	Path      string       `yaml:"path" expand:"path" help:"absolute path of the plugin's executable, which only root or ackproxy's user may write to"`
	SHA256    string       `yaml:"sha256" help:"SHA-256 of the executable, as sha256sum prints it"`
	Args      []string     `yaml:"args" controls:"ok" help:"arguments for the plugin"`
	Files     []PluginFile `yaml:"files" help:"other files with code, such as the script for an interpreter"`
	Env       []string     `yaml:"env" help:"names of environment variables to pass to the plugin; it also gets PATH, LANG, LC_ALL, TZ and TMPDIR"`
	SocketDir string       `yaml:"socket_dir" expand:"path" help:"absolute path for sockets; by default the directory for temporary files, or else the working directory or state.dir"`
}

// PluginFile is another file with code, such as the script for an interpreter. Its checksum must match.
type PluginFile struct {
	Path   string `yaml:"path" expand:"path" help:"absolute path of the file"`
	SHA256 string `yaml:"sha256" help:"SHA-256 of the file"`
}

// Audit has the settings of the audit log.
type Audit struct {
	Sinks           []audit.Sink   `yaml:"sinks" expand:"path" default:"stdout" help:"where the audit log goes; [] writes no log and only counts in metrics"`
	Acquisitions    bool           `yaml:"acquisitions" default:"true" help:"also log each delivery of records (share.acquire)"`
	ClientAddresses bool           `yaml:"client_addresses" default:"true" help:"false keeps the addresses of clients out of the audit logs and their journal"`
	DeliveryLimit   int            `yaml:"delivery_limit" default:"5" min:"2" max:"32767" help:"delivery limit to assume for a group if neither the brokers nor delivery_limits give one; a higher delivery count that is seen replaces it"`
	DeliveryLimits  map[string]int `yaml:"delivery_limits" default:"" min:"2" max:"32767" help:"share.delivery.count.limit by group, for when no dlq policy can read it from the brokers"`

	ExtraSink     string        `yaml:"extra_sink" controls:"ok" help:"an additional sink, for use in an environment variable: a value as for --audit, or an entry of sinks on one line"`
	Stdout        string        `yaml:"stdout" default:"all" one:"all,unsent" help:"which audit events go to standard output when there is a kafka sink, and sinks does not list stdout: unsent replaces the default sink, and prints only the events that could not be sent at shutdown"`
	Format        string        `yaml:"format" default:"original" one:"original,envelope" help:"format of audit events on standard output: envelope is safe in a search index that other applications share. Files and topics always get the original"`
	DefaultFormat string        `yaml:"default_format" default:"original" one:"original,envelope" help:"format that applies unless audit.format is set anywhere. The charts and ackproxy inject set it to envelope"`
	Instance      string        `yaml:"instance" expand:"text" help:"name of this proxy in the audit log; the default is the name of the host or pod"`
	Journal       audit.Journal `yaml:"journal"`
	Digest        audit.Digest  `yaml:"digest"`
}

// Admin has the settings of the admin port.
type Admin struct {
	Listen       AdminAddr `yaml:"listen" expand:"text" default:"127.0.0.1:9464" help:"address of the web UI, /livez, /readyz, /metrics and /events; none disables them"`
	ReadableFrom string    `yaml:"readable_from" default:"loopback" one:"loopback,anywhere" help:"who can read the web UI and /events: loopback means users of this machine, anywhere means everyone who reaches the port. /livez, /readyz and /metrics are always open to everyone, and /debug/pprof/ and /chaos only to users of this machine"`
}

// Anywhere is a value of Admin.ReadableFrom.
const Anywhere = "anywhere"

// State has the directory for files that must survive a restart.
type State struct {
	Dir string `yaml:"dir" expand:"path" default:"./ackproxy-state" help:"directory for known broker addresses, the audit journal and spooled dead letters; \"\" keeps the addresses in memory, and disables the journal and the spool"`

	Ephemeral bool `yaml:"ephemeral" default:"false" help:"whether the directory is deleted with the pod, like an emptyDir; ackproxy then reports data that remains there at shutdown as lost"`
}

// Drain says how long connections may stay open after SIGTERM.
type Drain struct {
	Timeout time.Duration `yaml:"timeout" default:"35s" help:"how long a graceful shutdown waits for members to finish their records; set it a little longer than the lock duration"`
	Delay   time.Duration `yaml:"delay" default:"0s" help:"with several replicas: how long readiness fails before the drain begins, so that new clients go to the other replicas"`

	GracePeriod time.Duration `yaml:"grace_period" default:"0s" help:"time from SIGTERM until ackproxy is killed; ackproxy uses this time to send its last audit events and spooled dead letters. 0s means unknown"`
}

// Log has the settings of the program's own log.
type Log struct {
	Level  string `yaml:"level" default:"info" one:"trace,debug,info,warn,error" help:"least severe level to log"`
	Format Format `yaml:"format" default:"auto" one:"auto,text,json" help:"format of log lines; auto means text on a terminal and JSON elsewhere"`
}

// UnknownAPIs says what to do about APIs that the proxy does not know.
type UnknownAPIs string

// The values of UnknownAPIs.
const (
	UnknownPass UnknownAPIs = "pass"
	UnknownHide UnknownAPIs = "hide"
)

// SASLv0 says what to do about SaslHandshake v0 with an unknown mechanism.
type SASLv0 string

// SASLRelay passes unknown mechanisms.
const SASLRelay SASLv0 = "relay"

// Format is the format of log lines.
type Format string

// The values of Format.
const (
	FormatAuto Format = "auto" // text on a terminal, JSON elsewhere
	FormatText Format = "text"
	FormatJSON Format = "json"
)

// OnFailure says what happens to a request if a policy fails or is late.
type OnFailure string

// The values of OnFailure.
const (
	OnFailureForward OnFailure = "forward" // as if the policy did not exist; the default
	OnFailureRespond OnFailure = "respond" // the acknowledgements get an error that clients retry
	OnFailureClose   OnFailure = "close"
)

// Defaults returns the default settings.
func Defaults() Config {
	c, _ := settings.Read[Config](nil)
	return *c
}

// DrainTimeout returns drain.timeout for package proxy. There, 0 means the default, so 0 becomes the shortest possible
// time.
func (c Config) DrainTimeout() time.Duration { return max(c.Drain.Timeout, 1) }
