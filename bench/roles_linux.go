package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/epoll"
	"github.com/ackproxy/ackproxy/bench/internal/load"
	"github.com/ackproxy/ackproxy/bench/internal/standin"
)

// loadRole is the load generator. The first line of its standard input is the Spec, and the last line of its standard
// output is the Result. In between, it prints a word at each gate, and waits for a line.
func loadRole(context.Context, []string) error {
	if err := epoll.Claim(); err != nil {
		return err
	}
	in := bufio.NewReader(os.Stdin)
	line, err := in.ReadBytes('\n')
	if err != nil {
		return err
	}
	var spec load.Spec
	if err := json.Unmarshal(line, &spec); err != nil {
		return err
	}
	r, err := load.Run(spec, func(word string) error {
		fmt.Println(word)
		_, err := in.ReadString('\n')
		return err
	})
	if err != nil {
		r = load.Result{Error: err.Error()}
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}

// generate runs a load generator. It calls gate for each word that the generator prints. The generator waits until gate
// returns. gate may be nil.
func generate(ctx context.Context, spec load.Spec, gate func(word string) error) (r load.Result, err error) {
	ctx, cancel := context.WithTimeout(ctx, spec.Warm+spec.Run+2*time.Minute)
	defer cancel()
	self, err := os.Executable()
	if err != nil {
		return r, err
	}
	cmd := exec.CommandContext(ctx, self, "_load")
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	stdin, err1 := cmd.StdinPipe()
	stdout, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		return r, err
	}
	talkErr := json.NewEncoder(stdin).Encode(spec)
	if talkErr == nil {
		talkErr = talk(stdin, stdout, gate, &r)
	}
	stdin.Close()
	_, _ = io.Copy(io.Discard, stdout)
	err = errors.Join(cmd.Wait(), talkErr)
	switch {
	case err != nil:
		return r, fmt.Errorf("load generator: %w %s", err, strings.TrimSpace(complaints.String()))
	case r.Error != "":
		return r, fmt.Errorf("load generator: %s", r.Error)
	}
	return r, nil
}

// talk handles the exchange after the Spec.
func talk(stdin io.Writer, stdout io.Reader, gate func(string) error, r *load.Result) error {
	lines := bufio.NewReader(stdout)
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return err
		}
		if strings.HasPrefix(line, "{") {
			return json.Unmarshal([]byte(line), r)
		}
		if gate != nil {
			if err := gate(strings.TrimSpace(line)); err != nil {
				return err
			}
		}
		if _, err := fmt.Fprintln(stdin); err != nil {
			return err
		}
	}
}

// brokerRole is the broker stand-in. Its arguments are the ports. It does not report reset connections, because
// contenders are killed.
func brokerRole(_ context.Context, args []string) error {
	var ports []uint16
	for _, a := range args {
		p, err := strconv.ParseUint(a, 10, 16)
		if err != nil {
			return err
		}
		ports = append(ports, uint16(p))
	}
	if err := epoll.Claim(); err != nil {
		return err
	}
	return standin.Run(ports, func() {}, func(err error) {
		if !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) {
			fmt.Fprintln(os.Stderr, err)
		}
	})
}
