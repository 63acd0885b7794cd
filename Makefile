# Everything one does with the project. `make` alone lists the targets.

VERSION   ?= $(shell scripts/describe.sh)
FUZZTIME  ?= 5s
SOAK      ?= 30m
PARTS     ?=
ARGS      ?=
DOCKER    ?= docker
ARCHES    ?= amd64 arm64
PACKAGES  ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
PLATFORMS ?= darwin/arm64 freebsd/amd64 linux/amd64

# -trimpath and the absence of cgo make the binary the same wherever it is built, and let it run without any library.
# All targets use both, so that they share the build cache, except with the race detector or the simulation's overlay.
export GOFLAGS := $(filter-out -trimpath,$(shell go env GOFLAGS 2>/dev/null)) -trimpath
export CGO_ENABLED := 0

# The version is given here, so the go tool need not ask git for it (which fails in a checkout that another user owns).
BUILDFLAGS := -buildvcs=false -ldflags '-s -w -X main.version=$(VERSION)'

# The packages whose files change with the tag portable. go vet sees those files with PLATFORMS.
PORTABLE = $(sort $(dir $(shell find . -name '*_portable*.go' -not -path './outbox/*' -not -path './bin/*')))

# The tests that need a server of S3.
REAL_S3 := -run RealS3 ./gateway/tiering/s3 ./e2e/tiering

.PHONY: help build install package image run cluster test steady test-full vulnerabilities chaos soak sim ci fuzz lint bench scale-out demo conformance peers suites clean
.DEFAULT_GOAL := help

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

build: ## build the static binary bin/polylog
	go build $(BUILDFLAGS) -o bin/polylog .
	@scripts/image-root.sh

install: ## install polylog into GOBIN (default: GOPATH/bin)
	GOGC=400 go install $(BUILDFLAGS) .

package: ## build a release in bin/packages: .tar.gz and .deb for PACKAGES (default: Linux and macOS, amd64 and arm64), the image IMAGE, the chart
	@scripts/package.sh bin/packages $(VERSION) $(PACKAGES)

image: ## build the images polylog:VERSION-ARCH for ARCHES (default: amd64 arm64); this machine's is also tagged polylog
	@scripts/image-root.sh
	@for arch in $(ARCHES); do \
		tags="-t polylog:$(VERSION)-$$arch"; \
		if [ $$arch = "$$(go env GOHOSTARCH)" ]; then tags="$$tags -t polylog"; fi; \
		GOOS=linux GOARCH=$$arch go build $(BUILDFLAGS) -o bin/image/polylog-$$arch . && \
		$(DOCKER) build --platform linux/$$arch --build-arg BINARY=bin/image/polylog-$$arch --build-arg VERSION=$(VERSION) $$tags . || exit 1; \
	done

run: build ## build and run the broker: bin/polylog serve ARGS, e.g. make run ARGS='--data /var/tmp/polylog'
	@exec bin/polylog serve $(ARGS)

cluster: build ## run three nodes on this machine that are one broker (ports: scripts/cluster.sh)
	@exec scripts/cluster.sh $(ARGS)

test: ## run the quick tests: unit tests, and the main job with the real binary
	@scripts/test.sh

steady: ## run new and changed tests with injected stalls, to find their races; ARGS=-h lists the flags
	@scripts/sim.sh steady $(ARGS)

test-full: ## run what make test leaves out: simulated, cluster and fault tests, the race detector, the module outbox and the tag portable
	@scripts/test-full.sh

vulnerabilities: ## run govulncheck, if its database (GOVULNDB, default: Go's) can be reached
	@scripts/vulnerabilities.sh

chaos: ## upgrade three nodes from the last release, and play a short script of faults on three, both under load
	@scripts/chaos.sh

soak: ## run the tests that need luck or much time, for SOAK (default: 30m), or only PARTS of them (scripts/soak.sh names them)
	@scripts/soak.sh $(SOAK) $(PARTS)

sim: ## play random histories in simulated time for SOAK, or only SEED; NODES, STEPS and JOBS narrow that, and COVER=1 lists what none ran
	@scripts/sim.sh play $(if $(SEED),$(if $(filter file,$(origin SOAK)),0,$(SOAK)) -seed '$(SEED)',$(SOAK)) \
		$(if $(NODES),-nodes '$(NODES)') $(if $(STEPS),-steps "$$STEPS") $(if $(JOBS),-jobs '$(JOBS)') $(ARGS)

ci: ## run .ci/run, all that must pass before a change is taken, on a fresh clone of HEAD
	@scripts/ci.sh

fuzz: ## run each fuzz target for FUZZTIME (default: 5s)
	FUZZTIME=$(FUZZTIME) scripts/fuzz.sh

lint: ## gofmt, go vet, staticcheck, apidiff, tsc and Biome for the page, helm for the chart; build and vet for PLATFORMS (default: macOS, FreeBSD and Linux)
	@unformatted=$$(gofmt -l .); if [ -n "$$unformatted" ]; then printf 'not formatted, run gofmt -w on:\n%s\n' "$$unformatted"; exit 1; fi
	go vet ./...
	go tool staticcheck ./...
	go tool staticcheck -tags portable $(PORTABLE)
	scripts/apidiff.sh
	scripts/page.sh
	scripts/chart.sh
	go -C e2e/clients/watermill vet ./...
	@for platform in $(PLATFORMS); do \
		echo "go build and go vet for $$platform"; \
		export GOOS=$${platform%/*} GOARCH=$${platform#*/}; \
		go build $(BUILDFLAGS) -o /dev/null . && go vet ./... || exit 1; \
	done
	scripts/outbox.sh lint $(PLATFORMS)

bench: build ## measure the log on this machine: bin/polylog bench log ARGS
	bin/polylog bench log $(ARGS)

scale-out: ## measure plain and direct topics on 3, 6 and 9 throttled nodes; needs root; e.g. ARGS='-run /kafka/9 -load 1m'
	POLYLOG_SOAK=1 go test -C e2e/scaleout -vet=off -timeout 0 $(ARGS)

demo: ## send messages between AMQP, Kafka and MQTT, and see that every number adds up
	go run ./e2e/demo $(ARGS)

conformance: ## install clients in other languages and a browser, and run them against the broker
	scripts/clients.sh
	go run ./e2e/clients $(ARGS)
	$(if $(ARGS),,go run ./e2e/manual)
	$(if $(ARGS),,scripts/page.sh browser && go run ./e2e/page)
	$(if $(ARGS),,go test -count=1 -vet=off ./e2e/groups -all-clients)
	$(if $(ARGS),,go test -count=1 -vet=off ./e2e/directory -slapd)
	$(if $(ARGS),,if scripts/buckets.sh garage; then scripts/check-run.sh $(REAL_S3) && E2E_S3=garage go test -count=1 -vet=off $(REAL_S3); else [ $$? = 3 ] && echo 'NOT TESTED: S3'; fi)

peers: ## install RabbitMQ, Apache Kafka and Mosquitto and run the same clients against them
	scripts/peers.sh
	scripts/clients.sh
	go run ./e2e/clients -peers $(ARGS)

suites: ## run the test suites of public clients, and print the results beside RabbitMQ's, Kafka's and Mosquitto's; ARGS=-h lists the flags
	@scripts/suites.sh $(ARGS)

clean: ## remove what was built, and the clients that were downloaded
	rm -rf bin
	rm -rf "$${XDG_CACHE_HOME:-$$HOME/.cache}/polylog"
	rm -f coverage.out *.test *.prof
