package findings

import (
	"cmp"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
)

// adviseBrokerQuery returns the sentence that says how the brokers can answer a question, without advising what was
// already tried. purpose begins it, as in "To check that". permission is what the answer needs beyond Describe, or "".
// The sentence is empty if nothing is left to try.
func adviseBrokerQuery(v *ledger.View, t *ledger.Topic, purpose, permission string) string {
	switch isDescribed := v.BrokerGroup(t) != nil && v.BrokerGroup(t).Problem == ""; {
	case isDescribed && permission != "":
		return purpose + ", the user needs " + permission + "."
	case isDescribed:
		return ""
	case v.Brokers != nil:
		return "The brokers were queried, but did not describe the group."
	case v.NotAsked != "": // the reason of KeepsUp has that sentence
		return ""
	case permission != "":
		return purpose + ", add --upstream HOST:PORT, as a user with " + permission + "."
	}
	return purpose + ", add --upstream HOST:PORT."
}

func adviseDeliveryLimitQuery(v *ledger.View, t *ledger.Topic) string {
	return adviseBrokerQuery(v, t, "To check the delivery limit", "DescribeConfigs on the group")
}

// explainMissingLag is for a group about which the brokers have said nothing.
func explainMissingLag(v *ledger.View, t *ledger.Topic) string {
	return cmp.Or(v.NotAsked, "Lag is unknown. "+adviseBrokerQuery(v, t, "To query the brokers", ""))
}
