# make help lists the targets, each in the group of the line with ##@ above it.
RELEASE   := $(shell sed -n 's/^const Release = "\(.*\)"$$/\1/p' cmd/ackproxy/internal/buildinfo/buildinfo.go)
VERSION   ?= $(RELEASE)
COMMIT    ?= $(shell git describe --always --dirty --abbrev=40 --exclude '*' 2>/dev/null || echo unknown)
LDFLAGS   := -s -w -X main.version=$(VERSION) -X main.commit=$(COMMIT)
FUZZTIME  ?= 30s
# "make vet" has all checks of the vet in "go test".
RUNTESTS   = go run ./internal/testenv/runtests $@ -vet=off
# all packages; the slow ones start first, so that none runs alone at the end
PACKAGES  := ./e2e ./proxy ./e2e/chaos ./e2e/compat ./plugins/host ./...
UNITS      = $(shell go list ./... | grep -v '/e2e')
# all fuzz targets, as dir/FuzzName
FUZZ       = $(sort $(shell grep -roE '^func Fuzz[A-Za-z0-9_]+' --include='*_test.go' --exclude-dir=e2e . | sed -E 's|^./(.*)/[^/]*:func |\1/|'))
IMAGE     ?= ghcr.io/ackproxy/ackproxy
CONTAINER ?= $(shell command -v buildah || command -v docker || command -v podman)
# time stamp of all files in the image: the commit's time, so that the same commit always gives the same image
BUILT     ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 0)
# Packages and charts need a semantic version. Without one in VERSION, they are a pre-release of RELEASE.
DIST_VERSION = $(if $(findstring .,$(VERSION)),$(VERSION:v%=%),$(RELEASE)-dev.$(BUILT).g$(subst -,.,$(VERSION)))

# Everything but the race detector is compiled as the released program is. So each package is compiled once, and another
# checkout finds it in Go's cache. The programs that tests build inherit this.
export CGO_ENABLED := 0
export GOFLAGS := $(shell go env GOFLAGS) -trimpath -buildvcs=false
# Neither releases nor tests use debug information. Stack traces and profiles keep their lines without it.
GOFLAGS += -gcflags=all=-dwarf=false -ldflags=-w
# The compiler and the linker collect garbage less often. An exported GOGC would also change the programs under test.
GOFLAGS += '-toolexec=env GOGC=300'

.PHONY: compile compile-race install-tools install-clients
.PHONY: install test-all test-tools test-race test-allocations test-dist test-cel test-targets compat gofmt vet staticcheck lint-scripts lint-workflows dist
.PHONY: help build test lint golden docs bench fuzz e2e plugin-kill withhold crash restart audit-truth incidents chaos-table cover image

##@ Build
help: ## list the targets
	@awk -F ':.*## ' '/^##@ / {group = substr($$0, 5); if (!(group in rows)) order[++groups] = group} \
		/^[a-z0-9-]+:.*## / {rows[group] = rows[group] sprintf("  %-15s %s\n", $$1, $$2)} \
		END {for (i = 1; i <= groups; i++) printf "%s\n%s\n", order[i], rows[order[i]]}' $(MAKEFILE_LIST)

build: ## build bin/ackproxy
	go build -ldflags '$(LDFLAGS)' -o bin/ackproxy ./cmd/ackproxy

install: ## install ackproxy into Go's bin directory
	go install -ldflags '$(LDFLAGS)' ./cmd/ackproxy

##@ Test
test: ## run the tests that need only Go, git and make; ONLY='proxy:TestOrder policy/dlq' chooses some
	@$(RUNTESTS) -short -p 5 -timeout 30m $(PACKAGES) $(TESTFLAGS)

test-all: ## install what is missing, and run all checks and tests, as before a release; .ci/run has those for a merge
	.ci/run --all

test-tools: ## run tests with the tools that they need, without the race detector; takes ONLY, too
	@$(RUNTESTS) -p 3 -timeout 45m $(PACKAGES) $(TESTFLAGS)

# The race detector waits 1 s at the end of each process by default, and the tests start hundreds.
RACE_OPTIONS := atexit_sleep_ms=20
# It also maps new shadow memory for each allocation above 64 KiB. Overwriting the old memory avoids the page faults.
RACE_OPTIONS += clear_shadow_mmap_threshold=16777216
test-race: JOBS = 3
test-race: ## run all tests with the race detector, real Kafka and real clients; takes ONLY, and QUICK=1 for the tests of a merge
	@GORACE="$(RACE_OPTIONS) $$GORACE" $(RUNTESTS) -race -p $(JOBS) -timeout 45m $(PACKAGES) $(TESTFLAGS)

.PHONY: flaky
flaky: ## repeat the tests of make test for 30 minutes, to find those that fail by chance; takes ONLY, and FLAKY=-h lists the options
	@go run ./internal/testenv/flaky $(FLAKY) $(PACKAGES)

# The race detector empties pools at random, so allocations are counted without it.
test-allocations:
	@ONLY= $(RUNTESTS) -count 1 -run Allocations ./proxy

# Unlike "go build", this links no program.
compile:
	go list -export ./... >/dev/null

compile-race:
	CGO_ENABLED=1 go build -race ./cmd/ackproxy/internal/...

install-tools install-clients:
	.ci/install $(@:install-%=%)

test-dist: ## run ackproxy from the packages that make dist has built, and from go install
	go test -vet=off -tags dist -count 1 -timeout 45m ./packaging

# Compiling Kubernetes takes much longer than the test, and inlining is a large part of that.
test-cel: ## check that the injection chart and ackproxy inject agree, without a cluster
	go test -C helm/celtest -gcflags='k8s.io/...=-l -dwarf=false' -vet=off -count 1 -timeout 45m .

.PHONY: test-opensearch
test-opensearch: ## store, search and export audit events in both formats with a real OpenSearch; needs a JDK, Maven, curl and jq
	go test -vet=off -tags opensearch -count 1 -timeout 20m -v -run TestOpenSearch ./policy/audit

test-targets: ## check that the make targets in the docs exist and select their tests, and run the quick ones once
	go test -vet=off -tags targets -count 1 -timeout 45m ./e2e/targets

compat: ## check that nothing of a release has broken; QUICK=1 builds only the newest release
	@$(RUNTESTS) -timeout 45m ./e2e/compat $(TESTFLAGS)

##@ Lint
lint: gofmt vet staticcheck ## run gofmt, go vet and staticcheck

gofmt:
	@out=$$(gofmt -l $$(git ls-files -co --exclude-standard '*.go' | grep -vxFe "$$(git ls-files -d)")) && test -z "$$out" || { echo "not formatted; run: gofmt -w" $$out; exit 1; }

vet:
	go vet -tags dist,k8s,logins,machine,opensearch,pictures,playground,rules,targets ./...
	go vet -tags nochaos ./cmd/ackproxy
	go vet -C packaging/image .

staticcheck:
	.ci/tool staticcheck -tags dist,targets ./...

lint-scripts: ## run ruff, mypy, ESLint and tsc
	.ci/lint/run

lint-workflows: ## run actionlint
	.ci/tool actionlint .github/workflows/*.yaml

##@ Build
dist: ## build archives, deb, rpm, images and charts into dist/; with NATIVE=1, only for Linux on this processor
	DIST_VERSION=$(DIST_VERSION) COMMIT=$(COMMIT) BUILT=$(BUILT) IMAGE=$(IMAGE) NATIVE=$(NATIVE) \
	  .ci/tool goreleaser release --snapshot --clean --timeout 1h
	cp bin/packaging/*.tgz dist/

##@ Update generated files
golden: ## update the golden files of the charts and of ackproxy inject
	go test ./helm -update
	go test ./cmd/ackproxy/internal/inject -update

##@ Kubernetes
.PHONY: k8s-api k8s-pods k8s-playground logins
k8s-api: ## test the charts on a Kubernetes API server; the first run builds it (10 minutes)
	go test -tags k8s -count 1 -timeout 90m -v ./e2e/k8s

# Each test sets up a network of its own.
k8s-pods: ## test real pods with kubelet, containerd and runc; needs root
	e2e/k8s/cluster/build.sh
	go mod download
	KUBERNETES_VERSION=1.34.3 e2e/k8s/cluster/build.sh
	.ci/tool -n helm
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestNode ./e2e/k8s/node
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestOlderCluster ./e2e/k8s/node
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestAlerts ./e2e/k8s/node
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestRulesInPods ./e2e/k8s/node
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestPauseInPods ./e2e/k8s/node
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestRolloutAfterResume ./e2e/k8s/node
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestChaosInPods ./e2e/k8s/node
	unshare --net --mount go test -tags k8s -count 1 -timeout 90m -v -run TestOnCall ./e2e/k8s/node

k8s-playground: ## run the cluster of k8s-pods until Ctrl-C, to try the manual by hand; needs root. Options: KUBERNETES_VERSION=1.34.3 BROKERS=3 SASL=1
	e2e/k8s/cluster/build.sh
	go mod download
	.ci/tool -n helm
	unshare --net --mount go test -tags k8s,playground -count 1 -timeout 0 -v -run TestPlayground ./e2e/k8s/node

##@ Long runs: traffic and rules
logins: ## log in with Kerberos, and with Amazon MSK's IAM until the first tokens have expired (17 minutes)
	go test -tags logins -count 1 -timeout 40m -v ./e2e/logins

##@ Update generated files
docs: ## update the generated pages in docs, config.example.yaml, the schema and alerts of the charts, and the version everywhere
	go test ./cmd/ackproxy -run 'Test(Commands|Configuration|Example|Metrics|Chaos|Scenarios|Audit)Page|TestChartFiles|TestOneVersion' -update

.PHONY: pictures
pictures: ## take the pictures of the manual (4 minutes)
	go test -tags pictures -count 1 -timeout 20m -run TestPictures ./e2e/page

##@ Benchmarks
bench: ## compare ackproxy with other proxies (15 minutes); BENCH has other arguments for go run ./bench
	-go run ./bench install
	go run ./bench $(or $(BENCH),headline)

##@ Test
fuzz: $(FUZZ:%=fuzz/%) ## run each fuzz target for FUZZTIME (30s); for a single one: make fuzz/codec/FuzzName
	@test -n '$(FUZZ)' || { echo 'no fuzz targets found'; exit 1; }

fuzz/%:
	$(if $(filter $*,$(FUZZ)),,$(error there is no fuzz target $*; there are $(FUZZ)))
	@$(MAKE) -s test ONLY=$(*D):$(@F) TESTFLAGS=-short=false # the fuzzer passes a target that skips itself
	go test -run '^$$' -fuzz '^$(@F)$$' -fuzztime $(FUZZTIME) ./$(*D)

e2e: ## run only the end-to-end tests
	CGO_ENABLED=1 go test -race -exec 'env CGO_ENABLED=0' -timeout 40m -v ./e2e/...

##@ Long runs: traffic and rules
RUNS ?= 100
plugin-kill: ## kill a plugin RUNS times (100) under load, and count lost acknowledgements
	go run ./e2e/pluginkill -runs $(RUNS)

SECONDS ?= 600
withhold: ## withhold random acknowledgements for SECONDS (600), and compare the results on the broker
	go run ./e2e/run withhold -seconds $(SECONDS)

.PHONY: rules
rules: ## measure with each client what rules save, cost, pause and limit, beside groups without a proxy (45 minutes)
	go test -tags rules -v -count 1 -timeout 90m -run 'TestRules(Table|PartialOutage|Rate|CommitEach|CleanStop|ForFetches|FitTheLock|SlowStart|AtTheirEdges)' ./e2e

.PHONY: advice
advice: ## paste each kind of command that report suggests, and compare the outcome with a control group (6 minutes)
	go test -tags rules -v -count 1 -timeout 60m -run TestAdvice ./e2e

##@ Long runs: injected faults
chaos-table: ## find out what clients do after each error, and update e2e/reactions/README.md (3 minutes)
	go run ./e2e/reactions/run -write e2e/reactions/README.md

.PHONY: chaos-bugs chaos-runs chaos-tools chaos-spring
chaos-bugs: ## run consumers with planted bugs through all scenarios and 10 seeds, and update e2e/chaos/README.md (15 minutes)
	go test -v -count 1 -timeout 60m ./e2e/chaos -run TestPlantedBugs -all -runs 10

chaos-runs chaos-tools: RUNS = 10
chaos-runs: WORK = 0s
chaos-runs: ## run the example consumers in Go, Python and Java through all scenarios with RUNS seeds (10); WORK=200ms makes them slow
	go test -v -count 1 -timeout 120m ./e2e/chaos -run TestExamples -all -runs $(RUNS) -work $(WORK)

chaos-tools: ## run the examples, quick and slow, under Maven, Gradle, uv, npm and shells with RUNS seeds (10); needs these tools
	go test -v -count 1 -timeout 240m ./e2e/chaos -run 'TestLaunchers|TestDaemon' -tools -runs $(RUNS)

chaos-spring: build ## run the Spring example through all scenarios (4 minutes)
	cd examples/consumer-spring && mvn -q package -DskipTests && ../../bin/ackproxy chaos test all ../damaged-segment.yaml --strict --allow-duplicates \
	  --topic purchases --group billing --records purchases.jsonl --evidence-topic invoices -- java -jar target/billing.jar

##@ Long runs: dead letters and disks
BROKER ?= kfake
crash: ## kill ackproxy RUNS times (100), look for missing dead letters, and return them; BROKER=kafka uses a real broker
	go run ./e2e/run crash -runs $(RUNS) -broker $(BROKER)

##@ Benchmarks
.PHONY: redrive-scale
redrive-scale: ## measure time and memory of a redrive of 100,000 and 1,000,000 dead letters, and the cost of small batches (5 minutes)
	go test -timeout 30m -run '^$$' -bench Redrive -benchtime 1x ./e2e

##@ Long runs: the audit log and reports
.PHONY: fleet bench-fleet
fleet: ## kill a pod, kill a proxy 100 times, and stop the audit cluster for a minute (10 minutes)
	E2E_FLEET_RECORDS=1500 E2E_FLEET_KILLS=100 E2E_FLEET_OUTAGE=60s go test -v -count 1 -timeout 60m -run TestFleet ./e2e

##@ Benchmarks
bench-fleet: ## measure journal, Kafka sink, fleet page and explain --from, with 10 million lines (10 minutes, 1 GB)
	go test -v -timeout 60m -run '^$$' -bench Fleet -benchtime 1x ./e2e

##@ Long runs: the audit log and reports
.PHONY: audit-faults bench-auditor
audit-faults: RUNS = 1000
audit-faults: ## run the audit's writer and verify through RUNS (1000) seeded sequences of faults; SEED=N repeats one
	go test -count 1 -timeout 120m ./e2e/auditfaults -args -seeds $(RUNS) -seed $(or $(SEED),0)

##@ Benchmarks
bench-auditor: ## measure audit verify and audit export with 1 and 10 million lines (10 minutes, 2 GB)
	go test -v -timeout 120m -run '^$$' -bench Auditor -benchtime 1x ./e2e

##@ Long runs: traffic and rules
restart: RUNS = 20
restart: ## restart ackproxy RUNS times (20) under load, and count redeliveries and failed acknowledgements
	go run ./e2e/run restart -runs $(RUNS)

##@ Long runs: injected faults
.PHONY: chaos-fixtures
chaos-fixtures: ## run the pytest and JUnit examples of "chaos serve" with each planted bug, on both kinds of broker (5 minutes)
	E2E_ALL_EXAMPLES=1 go test -v -count 1 -timeout 60m -run TestChaosServe ./e2e

##@ Long runs: traffic and rules
.PHONY: topic-names
topic-names: RUNS = 10
topic-names: ## restart ackproxy RUNS times (10) with an empty state under each client, and look for lines without a topic's name
	E2E_NAMES_RESTARTS=$(RUNS) go test -v -count 1 -timeout 60m -run TestNames ./e2e

##@ Long runs: dead letters and disks
.PHONY: machine-faults long-outage
machine-faults: ## run ackproxy in gVisor, on disks that fill, freeze and turn read-only, and kill it RUNS times (100); needs root, runsc and mkfs.ext4 (2 minutes)
	go test -tags machine -v -count 1 -timeout 60m -run 'TestSandbox|TestDisk|TestKills' ./e2e/machine -kills $(RUNS)

long-outage: OUTAGE = 10m
long-outage: ## refuse dead letters for OUTAGE (10m), with the manual's settings for a sidecar, and count those that arrive
	go test -tags machine -v -count 1 -timeout 120m -run TestLongOutage ./e2e/machine -outage $(OUTAGE)

.PHONY: memory-limit
memory-limit: ## work off a backlog of large records in cgroups of 64 and 128 MiB, with dead letters; needs root (5 minutes)
	go run ./e2e/memorylimit
	go run ./e2e/memorylimit -run gzip -limits 512
	go run ./e2e/memorylimit -metadata

##@ Long runs: traffic and rules
.PHONY: soak
soak: ## compare proxied and direct consumers under faults, and check the alerts; SOAK=-h lists the options; needs root (70 minutes)
	go run ./e2e/soak $(SOAK)

##@ Long runs: the audit log and reports
RECORDS ?= 10000
SEEDS ?= 1 2 3 4 5 6 7 8 9 10
ROUNDS ?= 4
audit-truth: ## check the audit log of RECORDS (10000) records under the settings and faults of each of SEEDS (1 to 10; 4 minutes each)
	for seed in $(SEEDS); do go run ./e2e/run truth -records $(RECORDS) -rounds $(ROUNDS) -seed $$seed || exit 1; done

incidents: ## stage each finding of "ackproxy report" and its healthy twins, for each of SEEDS (20 s each); BROKER=kafka uses a real broker
	for seed in $(SEEDS); do go run ./e2e/run incidents -seed $$seed -broker $(BROKER) || exit 1; done

.PHONY: simulation
simulation: ## compare the answers of "ackproxy report" with the ledgers of 720 simulated runs
	go test ./internal/inspect/findings -run Simulated -seeds 15

##@ Test
cover: ## print the test coverage of each package
	go test -cover $(UNITS)

##@ Build
image: ## build the container image IMAGE:VERSION with buildah, docker or podman
	@test -n '$(CONTAINER)' || { echo 'neither buildah nor docker nor podman found'; exit 1; }
	$(CONTAINER) build $(if $(filter %docker,$(CONTAINER)),,--timestamp $(BUILT)) --build-arg VERSION=$(VERSION) --build-arg COMMIT=$(COMMIT) $(if $(GO_IMAGE),--build-arg GO_IMAGE=$(GO_IMAGE)) -t $(IMAGE):$(VERSION) .
