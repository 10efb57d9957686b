# make help lists the everyday targets, and make help-all every target with a ## comment, in the section of the ##@ line above it.
RELEASE   := $(shell sed -n 's/^const Release = "\(.*\)"$$/\1/p' cmd/ackproxy/internal/cli/buildinfo/buildinfo.go)
VERSION   ?= $(RELEASE)
COMMIT    ?= $(shell git describe --always --dirty --abbrev=40 --exclude '*' 2>/dev/null || echo unknown)
LDFLAGS   := -s -w -X main.version=$(VERSION) -X main.commit=$(COMMIT)
FUZZTIME  ?= 30s
# "make vet" has all checks of the vet in "go test".
RUNTESTS   = go run ./internal/testkit/testenv/runtests $@ -vet=off
# all packages; the slow ones start first, so that none runs alone at the end
PACKAGES  := ./e2e ./proxy ./e2e/chaos ./e2e/compat ./internal/plugin/host ./...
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
# The compiler and the linker collect garbage less often.
GOFLAGS += '-toolexec=env GOGC=300'

EVERYDAY := demo build install image test test-race test-all release-check compat lint lint-scripts docs golden bench

# list prints the targets in $(1), or all targets.
list = awk -F ':.*\#\# ' -v only='$(1)' '/^\#\#@ / {heading = substr($$0, 5) "\n"} \
	/^[A-Za-z0-9_.-]+:.*\#\# / && (only == "" || index(" " only " ", " " $$1 " ")) {printf "%s  %-15s %s\n", heading, $$1, $$2; heading = ""}' $(MAKEFILE_LIST)

.PHONY: help help-all
help:
	@$(call list,$(EVERYDAY))
	@printf '\nmake help-all also lists the single steps, the long runs and the tests on Kubernetes.\n'

help-all:
	@$(call list)

##@ Build
.PHONY: demo build install dist image

# With exec, make waits until the demo has cleaned up after Ctrl-C.
demo: ## build and run the demo; DEMO has its flags
	@echo 'Building ackproxy. The first build takes a few minutes.'
	@$(MAKE) -s build
	@exec bin/ackproxy demo $(DEMO)

build: ## build bin/ackproxy
	go build -ldflags '$(LDFLAGS)' -o bin/ackproxy ./cmd/ackproxy

install: ## install ackproxy and its kubectl plugin into Go's bin directory
	go install -ldflags '$(LDFLAGS)' ./cmd/ackproxy
	ln -sf ackproxy "$$(dirname "$$(go list -f '{{.Target}}' ./cmd/ackproxy)")/kubectl-ackproxy"

dist: ## build archives, deb, rpm, images and charts into dist/; with NATIVE=1, only for Linux on this processor
	DIST_VERSION=$(DIST_VERSION) COMMIT=$(COMMIT) BUILT=$(BUILT) IMAGE=$(IMAGE) NATIVE=$(NATIVE) \
	  .ci/tool goreleaser release --snapshot --clean --timeout 1h
	cp bin/packaging/*.tgz dist/

image: ## build the container image IMAGE:VERSION with buildah, docker or podman
	@test -n '$(CONTAINER)' || { echo 'neither buildah nor docker nor podman found'; exit 1; }
	$(CONTAINER) build $(if $(GO_IMAGE),,--pull) $(if $(filter %docker,$(CONTAINER)),,--timestamp $(BUILT)) --build-arg VERSION=$(VERSION) --build-arg COMMIT=$(COMMIT) $(if $(GO_IMAGE),--build-arg GO_IMAGE=$(GO_IMAGE)) -t $(IMAGE):$(VERSION) .

##@ Test
.PHONY: test test-all release-check release-plan test-tools test-race flaky test-allocations compile compile-race install-tools install-clients
.PHONY: test-dist test-cel test-targets compat fuzz e2e cover

# Most tests have small heaps, and would spend a quarter of their time on garbage collection. All other targets test
# with Go's default.
test: export GOGC := 400
test: ## run the tests that need only Go, git and make; ONLY='proxy:TestOrder policy/dlq' chooses some
	@$(RUNTESTS) -short -p 5 -timeout 30m $(PACKAGES) $(TESTFLAGS)

test-all: ## install what is missing, and run all tests and linters, but no long run; .ci/run has those for a merge
	.ci/run --all

release-check: ## decide a release: run test-all and each long check that has no result for this commit; ONLY=crash repeats one
	@.ci/release-check $(ONLY)

CHECKS = test-all $(shell sed -n 's/^\([^ :]*\):.* check: .*/\1/p' e2e/long-runs.mk)
.PHONY: $(CHECKS)
# plan has a line for each check in $(2), of which $(1) run side by side.
plan = $(foreach check,$(2),'$(check)|$($(check).needs)|$($(check).release)|$(1)')
release-plan:
	@printf '%s\n' $(call plan,1,$(filter-out $(WAITING) $(BUSY),$(CHECKS))) $(call plan,4,$(WAITING)) $(call plan,2,$(BUSY))

test-tools: ## run tests with the tools that they need, without the race detector; takes ONLY, too
	@$(RUNTESTS) -p 3 -timeout 45m $(PACKAGES) $(TESTFLAGS)

# The race detector waits 1 s at the end of each process by default, and the tests start hundreds.
RACE_OPTIONS := atexit_sleep_ms=20
# It also maps new shadow memory for each allocation above 64 KiB. Overwriting the old memory avoids the page faults.
RACE_OPTIONS += clear_shadow_mmap_threshold=16777216
test-race: JOBS = 3
test-race: ## run all tests with the race detector, real Kafka and real clients; takes ONLY, and QUICK=1 for the tests of a merge
	@GORACE="$(RACE_OPTIONS) $$GORACE" $(RUNTESTS) -race -p $(JOBS) -timeout 45m $(PACKAGES) $(TESTFLAGS)

flaky: ## tool: repeat the tests of make test for 30 minutes, to find those that fail by chance; takes ONLY, and FLAKY=-h lists the options
	@go run ./internal/testkit/testenv/flaky $(FLAKY) $(PACKAGES)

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

test-targets: ## check that the make targets in the docs exist and select their tests, and run the quick ones once
	go test -vet=off -tags targets -count 1 -timeout 45m ./e2e/targets

compat: ## check that the last release's documented programs work, and that all stored data opens
	@$(RUNTESTS) -timeout 75m ./e2e/compat $(TESTFLAGS)

fuzz: $(FUZZ:%=fuzz/%) ## tool: run each fuzz target for FUZZTIME (30s); for a single one: make fuzz/codec/FuzzName
	@test -n '$(FUZZ)' || { echo 'no fuzz targets found'; exit 1; }

fuzz/%:
	$(if $(filter $*,$(FUZZ)),,$(error there is no fuzz target $*; there are $(FUZZ)))
	@$(MAKE) -s test ONLY=$(*D):$(@F) TESTFLAGS=-short=false # the fuzzer passes a target that skips itself
	go test -run '^$$' -fuzz '^$(@F)$$' -fuzztime $(FUZZTIME) ./$(*D)

e2e: ## run only the end-to-end tests
	CGO_ENABLED=1 go test -race -exec 'env CGO_ENABLED=0' -timeout 40m -v ./e2e/...

cover: ## print the test coverage of each package
	go test -cover $(UNITS)

##@ Lint
.PHONY: lint gofmt vet staticcheck lint-scripts lint-workflows

lint: gofmt vet staticcheck ## run gofmt, go vet and staticcheck

gofmt:
	@out=$$(gofmt -l $$(git ls-files -co --exclude-standard '*.go' | grep -vxFe "$$(git ls-files -d)")) && test -z "$$out" || { echo "not formatted; run: gofmt -w" $$out; exit 1; }

vet:
	go vet -tags dist,frameworks,k8s,logins,machine,opensearch,pagecost,pictures,playground,quiet,rules,simulation,slowbrokers,targets ./...
	go vet -tags nochaos ./cmd/ackproxy
	go vet -C packaging/image .

staticcheck:
	.ci/tool staticcheck -tags dist,simulation,targets ./...

lint-scripts: ## run ruff, mypy, ESLint and tsc
	.ci/lint/run

lint-workflows: ## run actionlint
	.ci/tool actionlint .github/workflows/*.yaml

##@ Update generated files
.PHONY: golden docs pictures

golden: ## update the golden files of the charts and of ackproxy inject
	go test ./helm -update
	go test ./cmd/ackproxy/internal/inject -update

docs: ## update the generated pages in docs, config.example.yaml, the schema and alerts of the charts, and the version everywhere
	go test ./cmd/ackproxy -run 'Test(Commands|Configuration|Example|Metrics|Chaos|Scenarios|Audit|Permissions)Page|TestChartFiles|TestOneVersion' -update

pictures: ## take the pictures of the manual (4 minutes)
	go test -tags pictures -count 1 -timeout 20m -run TestPictures ./e2e/page

include e2e/long-runs.mk
