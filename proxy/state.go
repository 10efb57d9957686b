package proxy

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// createTemp is os.CreateTemp. A test replaces it to simulate a full disk.
var createTemp = os.CreateTemp

const stateVersion = 1

var errNewerState = errors.New("the state file is newer than this program")

// stateFile is the content of nodes.json.
type stateFile struct {
	Version   int              `json:"version"`
	Nodes     map[int32]string `json:"nodes"`
	ClusterID string           `json:"cluster_id,omitempty"`
	Upstream  []string         `json:"upstream,omitempty"` // the bootstrap brokers that led to the nodes
}

// loadNodes reads the state file, and checks that it can be written.
func loadNodes(cfg *Config) (*nodes, error) {
	n := &nodes{bootstrap: cfg.Upstream, static: cfg.Nodes, pattern: cfg.HostPattern, learnt: map[int32]string{}, past: map[int32]*past{}}
	if cfg.StateDir == "" {
		return n, nil
	}
	n.file = filepath.Join(cfg.StateDir, "nodes.json")
	if err := os.MkdirAll(cfg.StateDir, 0o750); err != nil {
		return nil, fmt.Errorf("state.dir: %w", err)
	}
	text, err := os.ReadFile(n.file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, fmt.Errorf("state.dir: %w", err)
	default:
		saved, err := readState(text)
		if errors.Is(err, errNewerState) {
			cfg.Log.Warn().Str("path", n.file).Msg("the state file was written by a newer ackproxy: it stays untouched, and broker addresses are kept in memory only")
			n.file = ""
			return n, nil
		} else if err != nil {
			return nil, fmt.Errorf("state.dir: %s is damaged, or is not a state file of ackproxy (remove it to start without known addresses): %w", n.file, err)
		}
		n.restore(saved, cfg)
	}
	switch err := n.save(); {
	case errors.Is(err, syscall.ENOSPC): // not fatal: the proxy has to start to empty the spool that may fill this disk
		cfg.Log.Error().Err(err).Msg("cannot write the state file, because the disk of state.dir is full: after a restart, new brokers are unknown until an answer names them")
	case err != nil:
		return nil, fmt.Errorf("state.dir: %w", err)
	}
	return n, nil
}

// restore takes the saved addresses, unless they were learnt through other bootstrap brokers. Those may belong to the
// same cluster, but a broker that requires a login does not tell the proxy.
func (n *nodes) restore(saved *stateFile, cfg *Config) {
	if len(saved.Upstream) > 0 && len(saved.Nodes) > 0 && !slices.ContainsFunc(saved.Upstream, n.isBootstrap) {
		cfg.Log.Warn().Strs("before", saved.Upstream).Strs("now", n.bootstrap).Msg("upstream.bootstrap has changed: the saved broker addresses are not used")
		n.former = saved.Nodes
		for id := range n.former {
			n.former[id] = "" // no connection can name them wrongly, so they may be learnt again
		}
		return
	}
	n.learnt, n.cluster = saved.Nodes, saved.ClusterID
	n.unconfirmed = saved.ClusterID == "" && len(saved.Upstream) == 0 && len(saved.Nodes) > 0
}

func readState(text []byte) (*stateFile, error) {
	var s stateFile
	err := json.Unmarshal(text, &s) // it reads the version even if another field has a new type
	switch {
	case s.Version > stateVersion:
		return nil, errNewerState
	case err != nil:
		return nil, err
	case s.Version != stateVersion:
		return nil, fmt.Errorf("version %d, want 1", s.Version)
	}
	for id, addr := range s.Nodes {
		if _, _, err := net.SplitHostPort(addr); err != nil || id < 0 {
			return nil, fmt.Errorf("node %d at %q", id, addr)
		}
	}
	if s.Nodes == nil {
		s.Nodes = map[int32]string{}
	}
	return &s, nil
}

// save replaces the state file in one step. Lookups do not wait for it.
func (n *nodes) save() error {
	if n.file == "" {
		return nil
	}
	n.saving.Lock()
	defer n.saving.Unlock()
	n.unsaved.Store(false) // addresses learnt after this point may miss this save, and schedule a new one
	n.mu.RLock()
	state := stateFile{Version: stateVersion, Nodes: n.learnt, ClusterID: n.cluster}
	if !n.unconfirmed {
		state.Upstream = n.bootstrap
	}
	text, err := json.Marshal(state)
	n.mu.RUnlock()
	if err != nil {
		return err
	}
	tmp, err := createTemp(filepath.Dir(n.file), "nodes-*.tmp")
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name()) // has no effect after the rename
	_, err = tmp.Write(append(text, '\n'))
	if err = errors.Join(err, tmp.Sync(), tmp.Close()); err != nil { // without Sync, a power cut could leave an empty file, which is not valid
		return err
	}
	return os.Rename(tmp.Name(), n.file)
}
