package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestReadersOfAChangedLog(t *testing.T) {
	t.Parallel()
	log, wrapped := clitest.TroubleLog(t), ""
	for line := range strings.Lines(log) {
		wrapped += fmt.Sprintf(`{"log": %s}`+"\n", `{"pod": "a", `+strings.TrimSpace(line)[1:])
	}

	for _, args := range [][]string{{"tail"}, {"explain", "orders.v1/4/1044"}} {
		if got, want := clitest.RunWithStdin(wrapped, args...),
			clitest.RunWithStdin(log, args...); got != want || want.Out == "" {
			t.Errorf("%v on the wrapped log: got %+v\nwant the plain log's non-empty result %+v", args, got, want)
		}

		for want, changed := range map[string]string{
			"cut off": log[:len(log)-20],
			"damaged": strings.ReplaceAll(log, `"member_id":`, `"member_id"`),
		} {
			if got := clitest.RunWithStdin(changed, args...); !strings.Contains(got.Err, want) {
				t.Errorf("%v: got stderr %q, want it to contain %q", args, got.Err, want)
			}
		}
	}
}
