// This program uses the name that d5d7e062 added for programs that replay dead letters.
package main

import (
	"errors"
	"fmt"

	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

func main() {
	err := fmt.Errorf("replay: %w", redrive.ErrCommitUnknown)
	fmt.Println(errors.Is(err, redrive.ErrCommitUnknown))
}
