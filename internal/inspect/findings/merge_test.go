package findings

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
)

func TestMergedOutlierKeepsItsHedge(t *testing.T) {
	t.Parallel()
	outlier := func(topic string, basis Basis, end string, during ledger.Span) Finding {
		f := Finding{Kind: Outlier, Topic: topic, Basis: basis, span: during, Evidence: []string{"It released much."}}
		f.setTextAroundTopic("It differs (", end)
		return f
	}
	all := []Finding{
		outlier("orders", Seen, ").", ledger.Span{From: 1, To: 10}),
		outlier("refunds", Inferred, "), perhaps.", ledger.Span{From: 5, To: 15}),
		outlier("mail", Seen, ").", ledger.Span{From: 100, To: 110}),
	}

	sets := GroupByTopic(all, []int{0, 1, 2})
	if len(sets) != 2 {
		t.Fatalf("got the sets %v, want the later episode apart", sets)
	}

	merged := Merge(all, sets[0])
	if want := `It differs (topics "orders" and "refunds"), perhaps.`; merged.Text != want || merged.Basis != Inferred {
		t.Errorf("got %q with the basis %s, want %q, inferred", merged.Text, merged.Basis, want)
	}
	if len(merged.Evidence) != 2 || !strings.HasPrefix(merged.Evidence[1], `Topic "refunds": `) {
		t.Errorf("got the evidence %q, want a line for each topic", merged.Evidence)
	}
}
