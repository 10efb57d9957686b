package client

import (
	"context"
	"errors"
	"os/exec"
)

// resolving returns the environment in which a client looks names up in a hosts file of its own. librdkafka has no
// setting for that, so all libraries get it through the C library.
func resolving(ctx context.Context, hosts string) ([]string, error) {
	if hosts == "" {
		return nil, nil
	}
	try := exec.CommandContext(ctx, "true")
	try.Env = []string{"LD_PRELOAD=libnss_wrapper.so", "NSS_WRAPPER_HOSTS=" + hosts, "GODEBUG=netdns=cgo"}
	if out, err := try.CombinedOutput(); err != nil || len(out) > 0 {
		return nil, errors.Join(err, errors.New("nss_wrapper is not installed (Debian: apt-get install libnss-wrapper)"))
	}
	return try.Env, nil
}
