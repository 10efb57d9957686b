package audit

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// Sink is a destination for the lines. In the configuration, it is an object with these fields, or a text: stdout,
// file:PATH, kafka:TOPIC or none.
type Sink struct {
	Type string `yaml:"type" one:"stdout,file,kafka" help:"where to write: standard output, a file or a Kafka topic"`
	Path string `yaml:"path" expand:"path" help:"path of the file, for type file; events are appended, and a new file gets mode 0640"`
	// for the type Writer, in tests and in the demo; gets whole lines, in one call at a time, and is never closed
	W io.Writer

	Rotate *Rotate `yaml:"rotate" help:"for type file: rotate, compress and expire the file; {} takes the defaults"`

	Topic        string        `yaml:"topic" expand:"text" help:"the topic, for type kafka; its index is TOPIC.index"`
	Cluster      *Cluster      `yaml:"cluster" help:"for type kafka: the cluster and the credentials; the default is the upstream cluster"`
	Create       *Create       `yaml:"create" help:"for type kafka: how topics that are missing are created"`
	Linger       time.Duration `yaml:"linger" help:"for type kafka: how long events are batched before they are sent, at most 3s; 1s if not set"`
	FlushTimeout time.Duration `yaml:"flush_timeout" help:"for type kafka: how long ackproxy tries to send the last events at shutdown. The default is the rest of drain.grace_period, or 5s if that is not set. If the events are safe in state.dir, the 5s count from the start of a hanging send, and end early once the brokers report that the topic cannot be written"`

	defaultRetention bool // the user has not chosen Create.Retention, so a cluster may refuse it
}

// String returns the text form that UnmarshalText reads.
func (s Sink) String() string {
	switch s.Type {
	case File:
		return File + ":" + s.Path
	case Kafka:
		return Kafka + ":" + s.Topic
	}
	return s.Type
}

// UnmarshalText reads "stdout", "file:PATH", "kafka:TOPIC" or "none".
func (s *Sink) UnmarshalText(b []byte) error {
	kind, destination, _ := strings.Cut(string(b), ":")
	next := Sink{Type: kind, Path: destination}
	if kind == Kafka {
		next = Sink{Type: kind, Topic: destination}
	}

	err := next.checkFields()
	if err == nil && (next.String() != string(b) || kind == Writer) {
		err = settings.InvalidValuef("", "%q is no sink", b)
	}
	if err != nil {
		problem, _ := settings.Explain(err)
		return settings.InvalidValuef("write stdout, file:PATH, kafka:TOPIC or none", "%s", problem)
	}

	*s = next
	return nil
}

// Validate implements settings.Validator.
func (s *Sink) Validate(errs *settings.Mistakes, key string) {
	s.recordExplicitCreateSettings(errs, key)
	if err := s.checkFields(); err != nil && !errs.Has(key) {
		problem, hint := settings.Explain(err)
		errs.Add(key, problem, hint)
	}
}

func (s *Sink) checkFields() error {
	switch {
	case s.Type == "":
		return settings.InvalidValuef("write {type: stdout} or {type: file, path: …}", "the sink has no type")
	case s.Type == File && s.Path == "":
		return settings.InvalidValuef("write {type: file, path: /var/log/ackproxy/audit.jsonl}",
			"the file sink has no path")
	case s.Type == Stdout && s.Path != "":
		return settings.InvalidValuef("write {type: stdout}, or {type: file, path: …}", "stdout has no path")
	case s.Type != File && s.Rotate != nil:
		return settings.InvalidValuef("remove rotate", "only a file sink rotates")
	case s.Rotate != nil && s.Rotate.MaxTotal != 0 && s.Rotate.MaxTotal < 1<<20:
		return settings.InvalidValuef("write a size such as 1GiB", "a log cannot be limited to less than 1MiB")
	case s.Type == Kafka:
		return s.checkKafkaFields()
	case s.Topic != "" || s.Cluster != nil || s.Create != nil || s.Linger != 0 || s.FlushTimeout != 0:
		return settings.InvalidValuef("remove them, or write type: kafka",
			"only a kafka sink has topic, cluster, create, linger and flush_timeout")
	case s.Type == Writer && s.W == nil:
		return settings.InvalidValuef("", "the sink has no writer")
	case s.Type == None || s.Type == Writer:
		return nil
	}

	return settings.Check(s, "type")
}

// CheckSinks checks a list of sinks without opening them. It joins all errors. Each is a *policy.ConfigError whose key
// is the index in the list, such as "[2]".
func CheckSinks(sinks []Sink) error {
	var errs []error
	taken := map[string]bool{}
	for i, s := range sinks {
		err := s.checkFields()
		if abs, absErr := filepath.Abs(s.Path); s.Type == File && absErr == nil {
			s.Path = abs
		}

		switch {
		case err != nil:
		case s.Type == None && len(sinks) > 1:
			err = settings.InvalidValuef("give none alone, or leave it out", "none cannot be combined with other sinks")
		case s.Type != Writer && taken[s.String()]:
			err = settings.InvalidValuef("give each sink its own destination", "two sinks write to %s", s)
		}

		taken[s.String()] = true
		if err != nil {
			errs = append(errs, settings.PrefixErrorKey(fmt.Sprintf("[%d]", i), err))
		}
	}

	return errors.Join(errs...)
}

// LogConfig is the configuration of an additional audit log, which runs as a policy.
type LogConfig struct {
	Sinks      []Sink `yaml:"sinks" expand:"path" help:"where this additional audit log goes"`
	Deliveries bool   `yaml:"deliveries" help:"the stock plugin also logs deliveries and their ends, as the built-in policy always does"`
}

// Validate implements settings.Validator.
func (c *LogConfig) Validate(errs *settings.Mistakes, key string) {
	if len(c.Sinks) == 0 && !errs.Has(key) {
		errs.Add(key, "the audit log has no sink", "write sinks: [{type: file, path: /var/log/ackproxy/more.jsonl}]")
	}
}

// ReadConfig reads a LogConfig, and returns its sinks. Every validation error is reported as a *policy.ConfigError.
func ReadConfig(config []byte) ([]Sink, error) {
	c, errs := settings.Read[LogConfig](config)
	if err := errs.Err(); err != nil {
		return nil, err
	}
	return c.Sinks, nil
}
