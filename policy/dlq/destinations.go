package dlq

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/dlq/spool"
)

const (
	destinationsFile    = "clusters.json"
	destinationsVersion = 1
)

// destinations remembers which Kafka cluster the queues of the spool are for. After a restart, a name in the
// configuration may stand for another cluster. Waiting dead letters must not go there, nor delay new ones.
type destinations struct {
	path    string
	mu      sync.Mutex
	current map[string]*destination // by name in the configuration

	Version  int            `json:"version"`
	Clusters []*destination `json:"clusters"`
}

// destination is a cluster that a name has stood for.
type destination struct {
	Queues    string   `json:"queues"` // the part of their names before the @: NAME, or NAME+2 if that was taken
	Bootstrap []string `json:"bootstrap"`
	ID        string   `json:"cluster_id,omitempty"` // empty: it was never reached
}

func (d *destination) name() string { name, _, _ := strings.Cut(d.Queues, "+"); return name }

// waiting reports whether the destination has dead letters in the spool.
func (d *destination) waiting(s *spool.Store) bool {
	return slices.ContainsFunc(s.Queues(), func(q *spool.Queue) bool { return strings.HasPrefix(q.Name(), d.Queues+"@") && q.Waiting() > 0 })
}

// readDestinations reads the file. Without one, all queues are for the configured clusters.
func readDestinations(dir string, s *spool.Store, clusters map[string]Cluster) (*destinations, error) {
	d := &destinations{path: filepath.Join(dir, destinationsFile), Version: destinationsVersion, current: map[string]*destination{}}
	text, err := os.ReadFile(d.path)
	if err == nil {
		err = json.Unmarshal(text, d)
	}
	switch {
	case d.Version > destinationsVersion:
		return nil, fmt.Errorf("%s: %w", d.path, spool.ErrNewerFormat)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%s: %w (delete it to send waiting dead letters to the configured clusters)", d.path, err)
	}
	d.Clusters = slices.DeleteFunc(d.Clusters, func(one *destination) bool { return one == nil || !one.waiting(s) })
	for name, cluster := range clusters {
		for _, one := range d.Clusters {
			if one.name() == name && slices.Equal(one.Bootstrap, cluster.Bootstrap) {
				d.current[name] = one
			}
		}
		if d.current[name] == nil {
			d.add(name, cluster.Bootstrap)
		}
	}
	return d, nil
}

// add gives a name new queues.
func (d *destinations) add(name string, bootstrap []string) {
	one := &destination{Queues: name, Bootstrap: bootstrap}
	for n := 2; d.find(one.Queues) != nil; n++ {
		one.Queues = name + "+" + strconv.Itoa(n)
	}
	d.current[name], d.Clusters = one, append(d.Clusters, one)
}

func (d *destinations) find(queues string) *destination {
	if i := slices.IndexFunc(d.Clusters, func(one *destination) bool { return one.Queues == queues }); i >= 0 {
		return d.Clusters[i]
	}
	return nil
}

// queues returns the beginning of the names of the queues for new dead letters.
func (d *destinations) queues(name string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.current[name].Queues
}

// identify notes the id of the cluster that a name stands for now.
func (d *destinations) identify(name, id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if one := d.current[name]; one.ID != "" && one.ID != id {
		d.add(name, one.Bootstrap)
	}
	d.current[name].ID = id
}

func (d *destinations) save() error {
	d.mu.Lock()
	text, err := json.Marshal(d)
	d.mu.Unlock()
	if err == nil {
		err = writeSynced(d.path+".new", text)
	}
	if err != nil {
		return err
	}
	return os.Rename(d.path+".new", d.path)
}

// of returns the destination of a queue, and whether its name has other addresses now.
func (d *destinations) of(queue string) (one destination, moved bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	one.Queues, _, _ = strings.Cut(queue, "@")
	found := d.find(one.Queues)
	if found == nil {
		return one, false
	}
	return *found, found != d.current[found.name()]
}

// saveDestinations reports an error, but goes on: the spool must be delivered also from a full disk.
func (s *store) saveDestinations() {
	s.saving.Lock()
	defer s.saving.Unlock()
	if err := s.destinations.save(); err != nil {
		_ = s.failed(err, 0)
	}
}

// identify asks a cluster for its id until it answers.
func (s *store) identify(name string) {
	for {
		if id, err := s.clusterID(name); err == nil {
			s.destinations.identify(name, id)
			s.saveDestinations()
			return
		}
		if !s.tasks.sleep(tryEvery) {
			return
		}
	}
}

func (s *store) clusterID(name string) (string, error) {
	ctx, cancel := context.WithTimeout(s.tasks.ctx, tryTime)
	defer cancel()
	answer, err := kafkaclient.Metadata(ctx, s.senders[name].Client())
	if err != nil || answer.ClusterID == nil {
		return "", err
	}
	return *answer.ClusterID, nil
}

// checkDestination returns an error unless a queue that an earlier process has left may be delivered.
func (s *store) checkDestination(queue string) error {
	one, moved := s.destinations.of(queue)
	name, was := one.name(), strings.Join(one.Bootstrap, ",")
	if s.senders[name] == nil { // delivering reports that
		return nil
	}
	if one.ID == "" {
		if moved {
			s.notices.say(fmt.Sprintf("dead letters have waited for the cluster at %s, which was never reached; they now go to %s",
				was, strings.Join(s.clusters[name].Bootstrap, ",")), time.Hour)
		}
		return nil
	}
	id, err := s.clusterID(name)
	if err == nil && id != one.ID {
		err = fmt.Errorf("they are for the cluster %s at %s, but this is another cluster, %s (run with the earlier cluster until they are delivered; "+
			"or, to send them here, stop ackproxy and delete %s)", one.ID, was, id, s.destinations.path)
	}
	return err
}
