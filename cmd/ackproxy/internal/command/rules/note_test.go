package rules

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestPauseRecordsTheUserWhateverTheProxiesSay(t *testing.T) {
	t.Parallel()
	user := cli.LookUpUser(t.Context(), nil)
	if user == "" {
		t.Fatal("the test needs a user with a name")
	}

	for name, change := range map[string]func(*roster.Roster){
		"all respond":       func(*roster.Roster) {},
		"one is silent":     func(r *roster.Roster) { r.Proxies[1] = roster.Proxy{Name: "b", State: roster.Silent} },
		"some are not read": func(r *roster.Roster) { r.Unread = []string{"partition 1"} },
		"none is known":     func(r *roster.Roster) { r.Proxies = nil },
		"a build named dev": func(r *roster.Roster) { r.Proxies[1].Release = "dev" },
		"an own low number": func(r *roster.Roster) { r.Proxies[1].Release = "0.1.0" },
		"nothing responds":  nil,
	} {
		t.Run(name, func(t *testing.T) {
			file := rulesFile(t, noRules)
			admin := "--admin=" + testkit.UnusedAddress(t)
			if change != nil {
				admin = serve(t, map[string]func() any{"/status": func() any {
					text := []byte(textOf(t, file))
					found := roster.Roster{
						Basis:   roster.FromHeartbeats,
						Proxies: []roster.Proxy{standIn("a", text), standIn("b", text)},
					}
					change(&found)
					return found
				}})
			}

			got := execute("pause", "payouts", "--rules", file, admin, "--timeout=1ms")
			if all, _ := rules.Parse([]byte(textOf(t, file))); len(all) != 1 || all[0].Note != user {
				t.Errorf("got the file %q, want a pause with the note %q:\n%s", textOf(t, file), user, got.text)
			}
			if strings.Contains(got.text, "the whole file") {
				t.Errorf("got %q, want no doubt about the keys of the rule", got.text)
			}
		})
	}
}
