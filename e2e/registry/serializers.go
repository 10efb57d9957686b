package registry

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/kafka/serde"
)

// InstallSerializers returns the command line of e2e/clients/serdes, and creates its Python environment if the cache
// does not have it.
func InstallSerializers(ctx context.Context) ([]string, error) {
	root, err := kafka.ModuleRoot()
	if err != nil {
		return nil, err
	}

	dir := filepath.Join(root, "e2e", "clients", "serdes")
	venv, err := kafka.Venv(ctx, filepath.Join(dir, "requirements.txt"))
	return []string{filepath.Join(venv, "bin", "python"), filepath.Join(dir, "orders.py")}, err
}

// WriteOrder returns an example order as the serializer of confluent-kafka writes it, which registers its schemas.
func (s *Server) WriteOrder(ctx context.Context, format serde.Format) ([]byte, error) {
	return s.runSerializers(ctx, "write", format, nil)
}

// ReadOrder returns what the deserializer of confluent-kafka makes of an order, as one line of JSON.
func (s *Server) ReadOrder(ctx context.Context, format serde.Format, value []byte) (string, error) {
	text, err := s.runSerializers(ctx, "read", format, value)
	return string(text), err
}

func (s *Server) runSerializers(ctx context.Context, action string, format serde.Format, input []byte) ([]byte, error) {
	command, err := InstallSerializers(ctx)
	if err != nil {
		return nil, err
	}

	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, command[0], command[1], action, string(format), s.URL)
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("confluent-kafka could not %s an order in %s: %w\n%s", action, format, err, &stderr)
	}
	return output, nil
}
