package chainhook

import "errors"

// ErrUnintendedGap refuses an edit whose author has probably forgotten its action or type. The zero type is Gap, for
// which the broker would archive the records. Both the chain and the plugin SDK report it.
var ErrUnintendedGap = errors.New("it would archive the records as a Gap. If you mean that, give the edit itself a " +
	"Reason, the action Change and no error code. Otherwise set Type, or set Action to Withhold")
