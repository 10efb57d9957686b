//lint:file-ignore SA1019 Deprecated methods have deprecated parameters.

package dlq

import (
	"context"

	"github.com/ackproxy/ackproxy/policy"
)

// EndTransaction returns an empty verdict.
//
// Deprecated: It has no effect. Dead letters do not wait for transactions.
func (p *Policy) EndTransaction(context.Context, *policy.TransactionEnd) (policy.Verdict, error) {
	return policy.Verdict{}, nil
}

// TransactionEnded does nothing.
//
// Deprecated: It has no effect. Dead letters do not wait for transactions.
func (p *Policy) TransactionEnded(*policy.TransactionEnd, int16) {}
