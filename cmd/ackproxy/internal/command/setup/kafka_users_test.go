package setup

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// TestKafkaUsersHaveTheACLsOfTheirRoles reads the manual's KafkaUsers as Strimzi does, and compares them with the
// table of the roles.
func TestKafkaUsersHaveTheACLsOfTheirRoles(t *testing.T) {
	page, err := os.ReadFile(clitest.Path("docs/reference/permissions.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, block, _ := strings.Cut(string(page), "<!-- make docs: KafkaUser -->\n\n```yaml\n")
	block, _, _ = strings.Cut(block, "```")
	decoder := yaml.NewDecoder(strings.NewReader(block))

	example := scope{
		topics:     []string{"orders"},
		groups:     []string{"billing"},
		dlqTopics:  []string{"dlq.orders"},
		auditTopic: "ackproxy.audit",
	}
	resourceTypes := map[string]string{
		"topic": "topic", "group": "group", "cluster": "cluster", "transactionalId": "transactional-id",
	}
	for _, role := range roles {
		if role == roleScheduler {
			example.retryTargets = []string{"source"}
		}
		var user struct {
			Metadata struct{ Name string }
			Spec     struct {
				Authorization struct {
					ACLs []struct {
						Resource   map[string]string
						Operations []string
					}
				}
			}
		}
		if err := decoder.Decode(&user); err != nil || user.Metadata.Name != "ackproxy-"+role {
			t.Fatalf("got the KafkaUser %q and %v, want that of the role %s", user.Metadata.Name, err, role)
		}

		var got, want []string
		for _, acl := range user.Spec.Authorization.ACLs {
			name := acl.Resource["name"]
			if acl.Resource["patternType"] == "prefix" {
				name += "*"
			} else if name != "*" && strings.Contains(name, "*") {
				t.Errorf("%s: got the literal name %s, want a prefix", role, name)
			}
			got = append(got, fmt.Sprintln(resourceTypes[acl.Resource["type"]], name, strings.Join(acl.Operations, " ")))
		}
		for _, g := range example.grantsForRole(role) {
			for _, r := range g.resources() {
				want = append(want, fmt.Sprintln(r.resourceType, r.name, g.operations))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got the ACLs\n%v\nwant\n%v", role, got, want)
		}
	}
}
