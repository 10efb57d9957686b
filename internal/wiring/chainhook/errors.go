package chainhook

import "errors"

// ErrGapWithErrorCode refuses an edit whose author has probably forgotten its action. The zero values mean a change to
// Gap, for which the broker would archive the records. Both the chain and the plugin SDK report it.
var ErrGapWithErrorCode = errors.New(
	"a change to Gap has an error code: to withhold the acknowledgement, set Action to Withhold, or use Ack.Withhold")
