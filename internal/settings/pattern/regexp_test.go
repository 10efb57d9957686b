package pattern

import (
	"strings"
	"testing"
)

func TestDescribeRegexp(t *testing.T) {
	t.Parallel()
	for items, want := range map[string]bool{
		`group:orders-.* group:^billing-\d+$ group:^billing group:.* group:.*-prod group:a_.* group:orders.+ ` +
			`group:pay\..* group:pay.*$ group:a-[0-9] group:a-[ab]+ group:a-(eu|us) group:a|b group:(?i)a group:a\d ` +
			`groups:a|b topic:orders$ topics:a[12] principal:User:.* principal:User:CN=.* key:order-\d{4}`: true,

		`group:pay.* group:pay.*.eu group:*.* group:orders-* group:a? group:com.acme.Worker$ group:a.Worker$.* ` +
			`group:Outer$Inner group:worker[1] group:app[my-queue] group:c++ group:a(old) topic:pay.* ` +
			`principal:User:auth0|123 principal:User:CORP\dave principal:User:CN=a\,b principal:User:a+b@c.d key:a|b`: false,
	} {
		for item := range strings.FieldsSeq(items) {
			kind, name, _ := strings.Cut(item, ":")
			if got := DescribeRegexp(kind, Pattern(name)); (got != "") != want {
				t.Errorf("%s: got %q, want a problem: %v", item, got, want)
			}
		}
	}
}
