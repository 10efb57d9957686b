# The runs that are too long for CI. The Makefile includes this file, so run them from the root of the repository.
#
# The description of each run begins with its kind, as in "crash: ## check: kill ackproxy":
#   check        fails only if the product is wrong. "make release-check" runs each check.
#   trial        is like a check, but a release need not pass it.
#   measurement  prints figures.
#   tool         helps with other work.
#
# For "make release-check", NAME.needs lists what a check needs beyond "make test-all": root, namespaces or a program.
# NAME.release sets fewer seeds or rounds. It must drop no scenario, and shorten no wait that a promise needs.
# A check of several long commands runs each through .ci/once, so that it resumes after those that have passed.
# Of the checks that mostly wait, it runs four side by side, and then two of the busy ones, each list in its order: the
# longest first. Any other check runs alone. That is the place for one that fills the machine, because others have deadlines.
WAITING = k8s-pods rules logins slow-brokers long-outage slow-dns keycloak withhold advice quiet
BUSY = audit-truth retries frameworks k8s-api fleet chaos-fixtures chaos-spring simulation \
  redrive crash dlq-ui-team chaos-runs restart incidents audit-faults machine-faults plugin-kill topic-names test-opensearch
RUNS ?= 100

##@ Long runs: traffic and rules
.PHONY: logins keycloak plugin-kill withhold rules advice frameworks restart topic-names slow-brokers slow-dns soak

logins.needs = root namespaces krb5kdc kadmin.local
logins: install-clients ## check: log in with Kerberos, and with Amazon MSK's IAM until the first tokens have expired; needs root (17 minutes)
	go test -tags logins -count 1 -timeout 40m -v -skip 'TestIAM|TestKeycloak' ./e2e/logins
	unshare --net go test -tags logins -count 1 -timeout 40m -v -run TestIAM ./e2e/logins

keycloak: ## check: authenticate with a secret and an assertion at a real Keycloak, through rotations and an outage, and count dead letters and audit events (8 minutes)
	go test -tags logins -count 1 -timeout 40m -v -run TestKeycloak ./e2e/logins

plugin-kill.release = RUNS=30
plugin-kill: ## check: kill a plugin RUNS times (100) under load, and count lost acknowledgements
	go run ./e2e/pluginkill -runs $(RUNS)

SECONDS ?= 600
withhold.release = SECONDS=180
withhold: ## check: withhold random acknowledgements for SECONDS (600), and compare the results on the broker
	go run ./e2e/run withhold -seconds $(SECONDS)

rules: ## check: test with each client what rules save, cost, pause and limit, beside groups without a proxy (45 minutes)
	.ci/once go test -tags rules -v -count 1 -timeout 30m -run 'TestRules(FitTheLock|AtTheirEdges)' ./e2e
	.ci/once go test -tags rules -v -count 1 -timeout 30m -run TestRulesSlowStart ./e2e
	.ci/once go test -tags rules -v -count 1 -timeout 30m -run TestRulesForFetches ./e2e
	.ci/once go test -tags rules -v -count 1 -timeout 30m -run 'TestRules(PartialOutage|Rate|CommitEach|CleanStop)' ./e2e
	.ci/once go test -tags rules -v -count 1 -timeout 30m -run TestRulesTable ./e2e

advice: ## check: paste each kind of command that report suggests, and compare the outcome with a control group (6 minutes)
	go test -tags rules -v -count 1 -timeout 60m -run TestAdvice ./e2e

frameworks: ## check: take Spring and Quarkus through pauses, limits, a removal, a restart and a redrive, beside direct groups (15 minutes)
	go test -tags frameworks -v -count 1 -timeout 60m ./e2e/frameworks

restart: RUNS = 20
restart.release = RUNS=8
restart: ## check: restart ackproxy RUNS times (20) under load, and count redeliveries and failed acknowledgements
	go run ./e2e/run restart -runs $(RUNS)

topic-names: RUNS = 10
topic-names.release = RUNS=4
topic-names: ## check: restart ackproxy RUNS times (10) with an empty state under each client, and look for lines without a topic's name
	E2E_NAMES_RESTARTS=$(RUNS) go test -v -count 1 -timeout 60m -run TestNames ./e2e

slow-brokers: ## check: stall brokers and slow them down, beside direct Java consumers, count connections, and cut a proxy off (16 minutes)
	go test -tags slowbrokers -v -count 1 -parallel 4 -timeout 60m -run TestSlowBrokers ./e2e

slow-dns.needs = root namespaces
slow-dns: install-clients ## check: slow down DNS and move the broker, beside direct consumers of each library; needs root (8 minutes)
	unshare --net --mount go test -tags slowbrokers -v -count 1 -parallel 4 -timeout 60m -run TestSlowDNS ./e2e

soak: ## trial: compare proxied and direct consumers under faults, and check the alerts; SOAK=-h lists the options; needs root (80 minutes)
	go run ./e2e/soak $(SOAK)

##@ Long runs: injected faults
.PHONY: chaos-table chaos-bugs chaos-runs chaos-tools chaos-spring chaos-fixtures

chaos-table: ## tool: find out what clients do after each error, and update e2e/reactions/README.md (3 minutes)
	go run ./e2e/reactions/run -write e2e/reactions/README.md

# A release keeps all seeds, because a bug must be found with nine of ten.
chaos-bugs: ## check: run consumers with planted bugs through all scenarios and 10 seeds; UPDATE=1 writes e2e/chaos/README.md (15 minutes)
	go test -v -count 1 -timeout 60m ./e2e/chaos -run TestPlantedBugs -all -runs 10 $(if $(filter 1,$(UPDATE)),-update)

chaos-runs chaos-tools: RUNS = 10
chaos-runs: WORK = 0s
chaos-runs.release = RUNS=2
chaos-runs: ## check: run the example consumers in Go, Python and Java through all scenarios with RUNS seeds (10); WORK=200ms makes them slow
	go test -v -count 1 -timeout 120m ./e2e/chaos -run TestExamples -all -runs $(RUNS) -work $(WORK)

chaos-tools.needs = gradle uv
chaos-tools.release = RUNS=1
chaos-tools: ## check: run the examples, quick and slow, under Maven, Gradle, uv, npm and shells with RUNS seeds (10); needs these tools
	go test -v -count 1 -timeout 240m ./e2e/chaos -run 'TestLaunchers|TestDaemon' -tools -runs $(RUNS)

chaos-spring: build ## check: run the Spring example through all scenarios (4 minutes)
	cd examples/consumer-spring && mvn -q package -DskipTests && ../../bin/ackproxy chaos test all ../damaged-segment.yaml --strict --allow-duplicates \
	  --topic purchases --group billing --records purchases.jsonl --evidence-topic invoices -- java -jar target/billing.jar

chaos-fixtures: ## check: run the pytest and JUnit examples of "chaos serve" with each planted bug, on both kinds of broker (5 minutes)
	E2E_ALL_EXAMPLES=1 go test -v -count 1 -timeout 60m -run TestChaosServe ./e2e

##@ Long runs: dead letters and disks
.PHONY: dlq-ui-team crash redrive retries machine-faults long-outage memory-limit

BROKER ?= kfake
crash.release = RUNS=30
crash: ## check: kill ackproxy RUNS times (100), look for missing dead letters, and return them; BROKER=kafka uses a real broker
	go run ./e2e/run crash -runs $(RUNS) -broker $(BROKER)

retries: ## check: take Java, Spring and librdkafka through an outage of five minutes with kills, and simulate a year of rounds (35 minutes)
	.ci/once go test -tags frameworks -v -count 1 -timeout 40m -run TestJobsOutlastAnOutage ./e2e/retries
	.ci/once go test -tags simulation -v -count 1 -timeout 60m -run TestJobsFinishOnce ./policy/dlq/redrive

dlq-ui-team: ## check: correct and replay jobs in a browser, on Kafka with ACLs, by the link and behind oauth2-proxy and Keycloak (5 minutes)
	go test -tags logins -count 1 -timeout 30m -v -run TestDLQOnRealServers ./e2e/page

redrive.release = RUNS=40 FREEZES=12
redrive: FREEZES = 30
redrive: ## check: kill a redrive RUNS times (100) and freeze it FREEZES times (30) on three brokers, and test its pace, beside the ackproxy OLD (12 minutes)
	E2E_REDRIVE_KILLS=$(RUNS) E2E_REDRIVE_FREEZES=$(FREEZES) E2E_REDRIVE_SEED=$(SEED) \
	  .ci/once go test -v -count 1 -timeout 60m -run TestRedriveUnderFaults ./e2e
	E2E_OLD_ACKPROXY=$(OLD) .ci/once go test -tags rules -v -count 1 -parallel 1 -timeout 30m -run TestRedrivePace ./e2e

machine-faults.needs = root runsc mkfs.ext4 fsfreeze
machine-faults: ## check: run ackproxy in gVisor, on disks that fill, freeze and turn read-only, and kill it RUNS times (100); needs root, runsc and mkfs.ext4 (2 minutes)
	go test -tags machine -v -count 1 -timeout 60m -run 'TestSandbox|TestDisk|TestKills' ./e2e/machine -kills $(RUNS)

long-outage: OUTAGE = 10m
long-outage: ## check: refuse dead letters for OUTAGE (10m), with the manual's settings for a sidecar, and count those that arrive
	go test -tags machine -v -count 1 -timeout 120m -run TestLongOutage ./e2e/machine -outage $(OUTAGE)

memory-limit.needs = root
memory-limit: ## check: work off a backlog of large records in cgroups of 64 and 128 MiB, with dead letters; needs root (5 minutes)
	go run ./e2e/memorylimit
	go run ./e2e/memorylimit -run gzip -limits 512
	go run ./e2e/memorylimit -metadata

##@ Long runs: the audit log and reports
.PHONY: fleet audit-faults audit-truth test-opensearch incidents quiet simulation new-seeds rejudge

fleet.release = RUNS=30
fleet: ## check: kill a pod, kill a proxy RUNS times (100), and stop the audit cluster for a minute (10 minutes)
	E2E_FLEET_RECORDS=1500 E2E_FLEET_KILLS=$(RUNS) E2E_FLEET_OUTAGE=60s go test -v -count 1 -timeout 60m -run TestFleet ./e2e

audit-faults: RUNS = 1000
audit-faults.release = RUNS=300
audit-faults: ## check: run the audit's writer and verify through RUNS (1000) seeded sequences of faults; SEED=N repeats one
	go test -count 1 -timeout 120m ./e2e/auditfaults -args -seeds $(RUNS) -seed $(or $(SEED),0)

RECORDS ?= 10000
SEEDS ?= 1 2 3 4 5 6 7 8 9 10
ROUNDS ?= 4
# A release keeps all seeds, because they choose the settings and faults.
audit-truth.release = RECORDS=4000
audit-truth: ## check: check the audit log of RECORDS (10000) records under the settings and faults of each of SEEDS (1 to 10; 4 minutes each)
	for seed in $(SEEDS); do .ci/once go run ./e2e/run truth -records $(RECORDS) -rounds $(ROUNDS) -seed $$seed || exit 1; done

test-opensearch: ## check: store, search and export audit events in both formats with a real OpenSearch; needs a JDK, Maven, curl and jq
	go test -vet=off -tags opensearch -count 1 -timeout 20m -v -run TestOpenSearch ./policy/audit

incidents.release = SEEDS="1 2 3"
incidents: ## check: stage each finding of "ackproxy report" and its healthy twins, for each of SEEDS (20 s each); BROKER=kafka uses a real broker
	for seed in $(SEEDS); do go run ./e2e/run incidents -seed $$seed -broker $(BROKER) || exit 1; done

quiet: ## check: run ten healthy queues, and fail for any finding or worrying note of report or the web UI (3 minutes)
	go test -tags quiet -v -count 1 -timeout 20m -run TestQuiet ./e2e

simulate = go test -vet=off -tags simulation,synctests -count 1 -timeout 0 ./cmd/ackproxy/internal/simulation -run TestSeeds \
  -save '$(CURDIR)/bin/simulation'
simulation: ## check: judge report and explain by the truth of simulated runs, for a fixed list of seeds (3 minutes)
	go test -vet=off -count 1 -timeout 30m ./internal/inspect/findings -run Simulated -seeds 15
	$(simulate) $(SIMULATION)

new-seeds: RUNS = 200
new-seeds: ## trial: the simulation with RUNS (200) new seeds; SEED=N is the first (10 minutes)
	$(simulate) -first $(or $(SEED),0) -runs $(RUNS) $(SIMULATION)

rejudge: SAVED = bin/simulation
rejudge: ## tool: judge the runs again that a failed simulation has saved; SAVED names another directory
	go test -vet=off -count 1 ./cmd/ackproxy/internal/simulation -run TestSavedRuns -saved '$(abspath $(SAVED))/*'

##@ Benchmarks
.PHONY: bench dlq-defaults redrive-scale dlq-scale dlq-ui-scale retry-scale bench-fleet bench-auditor

bench: ## measurement: compare ackproxy with other proxies (15 minutes); BENCH has other arguments for go run ./bench
	-go run ./bench install
	go run ./bench $(or $(BENCH),headline)

dlq-defaults: ## measurement: count lost records and needless dead letters of healthy groups through restarts, beside the ackproxy OLD (10 minutes)
	E2E_OLD_ACKPROXY=$(OLD) go test -timeout 30m -v -run '^$$' -bench HealthyGroups -benchtime 1x ./e2e/dlqdefaults

redrive-scale: ## measurement: measure time and memory of a redrive of 100,000 and 1,000,000 dead letters, of scattered offsets, and the cost of small batches (5 minutes)
	go test -timeout 30m -run '^$$' -bench Redrive -benchtime 1x ./e2e

retry-scale: ## measurement: measure how late rounds arrive, 100,000 that are due at once, and a scheduler with 1,000,000 waiting (10 minutes)
	go test -tags frameworks -timeout 60m -run '^$$' -bench Scheduler -benchtime 1x ./e2e/retries

dlq-scale: ## measurement: measure the dlq commands with 100,000 and 1,000,000 dead letters, of which 100 are open, beside a bare reader (10 minutes, 3 GB)
	go test -timeout 60m -run '^$$' -bench Commands -benchtime 1x ./e2e/dlqscale

dlq-ui-scale: ## measurement: measure the screens, the search and the memory of dlq ui with up to 1,000,000 dead letters, beside a bare reader (10 minutes, 3 GB)
	go test -timeout 60m -run '^$$' -bench Page -benchtime 1x ./e2e/dlqscale

bench-fleet: ## measurement: measure journal, Kafka sink, fleet page and explain --from, with 10 million lines (10 minutes, 1 GB)
	go test -v -timeout 60m -run '^$$' -bench Fleet -benchtime 1x ./e2e

bench-auditor: ## measurement: measure audit verify and audit export with 1 and 10 million lines (10 minutes, 2 GB)
	go test -v -timeout 120m -run '^$$' -bench Auditor -benchtime 1x ./e2e

##@ Kubernetes
.PHONY: k8s-api k8s-pods k8s-plugin k8s-oauth k8s-playground

k8s-api.needs = micromamba
k8s-api: ## check: test the charts on a Kubernetes API server; the first run builds it (10 minutes)
	go test -tags k8s -count 1 -timeout 90m -v ./e2e/k8s

# Each test sets up a network of its own.
k8s-pods.needs = root namespaces micromamba containerd runc /usr/lib/cni/bridge jq prometheus
k8s-pods: RUNS = 10
k8s-pods.release = RUNS=3
k8s-pods: ## check: test real pods with kubelet, containerd and runc, with RUNS rollouts (10); needs root (an hour)
	e2e/k8s/cluster/build.sh
	go mod download
	go test -tags k8s -count 1 -run TestDownloads ./e2e/k8s/node
	KUBERNETES_VERSION=1.34.3 e2e/k8s/cluster/build.sh
	.ci/tool -n helm
	.ci/once unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestOnCall ./e2e/k8s/node
	.ci/once unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestNode ./e2e/k8s/node -rollouts $(RUNS)
	.ci/once unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestOlderCluster ./e2e/k8s/node
	.ci/once unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestAlerts ./e2e/k8s/node
	.ci/once unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestRulesInPods ./e2e/k8s/node
	.ci/once unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestPauseInPods ./e2e/k8s/node
	.ci/once unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestRolloutAfterResume ./e2e/k8s/node
	.ci/once unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestChaosInPods ./e2e/k8s/node
	.ci/once unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestPluginInPods ./e2e/k8s/node
	.ci/once unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestPageInPods ./e2e/k8s/node
	.ci/once unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestTeamsInPods ./e2e/k8s/node
	.ci/once unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestStrimziInPods ./e2e/k8s/node
	.ci/once unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestRetryInPods ./e2e/k8s/node

k8s-plugin: export CLUSTER_PREBUILT = 1
k8s-plugin: ## trial: the tests of k8s-pods for "kubectl ackproxy", retries and the ACLs of the roles, without building Kubernetes; needs root (45 minutes)
	e2e/k8s/cluster/build.sh
	go mod download
	go test -tags k8s -count 1 -run TestDownloads ./e2e/k8s/node
	.ci/tool -n helm
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestPluginInPods ./e2e/k8s/node
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestPageInPods ./e2e/k8s/node
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestTeamsInPods ./e2e/k8s/node
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestStrimziInPods ./e2e/k8s/node
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestRetryInPods ./e2e/k8s/node

k8s-oauth: export CLUSTER_PREBUILT = 1
k8s-oauth.needs = root namespaces micromamba containerd runc /usr/lib/cni/bridge jq
k8s-oauth: ## check: follow docs/oauth.md in real pods, with a projected token and a real Keycloak; needs root (6 minutes)
	e2e/k8s/cluster/build.sh
	go mod download
	go test -tags k8s -count 1 -timeout 30m -run 'TestDownloads|TestKeycloakDownload' ./e2e/k8s/node
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestOAuthInPods ./e2e/k8s/node

k8s-playground: ## tool: run the cluster of k8s-pods until Ctrl-C, to try the manual by hand; needs root. Options: KUBERNETES_VERSION=1.34.3 BROKERS=3 SASL=1 CLUSTER_PREBUILT=1
	e2e/k8s/cluster/build.sh
	go mod download
	go test -tags k8s -count 1 -run TestDownloads ./e2e/k8s/node
	.ci/tool -n helm
	unshare --net --mount go test -tags k8s,playground -count 1 -timeout 0 -v -run TestPlayground ./e2e/k8s/node
