package main

import (
	"log"
	"os"
	"path/filepath"
)

// store has the ids of finished records. With a directory, they outlive the process.
type store struct {
	dir string
	ids map[string]bool
}

func (s *store) has(id string) bool {
	if s.dir == "" {
		return s.ids[id]
	}
	_, err := os.Stat(filepath.Join(s.dir, id))
	return err == nil
}

func (s *store) add(id string) {
	s.ids[id] = true
	if s.dir == "" {
		return
	}
	if err := os.WriteFile(filepath.Join(s.dir, id), nil, 0o600); err != nil {
		log.Fatal(err)
	}
}
