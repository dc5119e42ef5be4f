# `make` lists the targets. They need Linux and Go 1.27, and download everything else. Most need no C compiler.
SHELL       := /bin/bash
GO          ?= go
BIN         := bin/millrace
PREFIX      ?= $(HOME)/.local
T           ?= 60s
ROUNDS      ?= 200
HOURS       ?= 2
VERSION     := $(shell cat cmd/millrace/version.txt)
# In a source archive git has written the commit into archive.txt.
COMMIT      := $(shell [ -e .git ] && git describe --always --dirty --abbrev=7 --exclude '*' 2>/dev/null || grep -v '[$$]' cmd/millrace/archive.txt | cut -c-7)
LDFLAGS     := -s -w -X main.version=$(VERSION) -X main.commit=$(COMMIT)
export CGO_ENABLED ?= 0
# The tests get these flags, too, so that they reuse the packages compiled for the binary. The linker would drop DWARF anyway.
BUILDFLAGS  := -trimpath -gcflags=all=-dwarf=false
export GOFLAGS := $(filter-out $(BUILDFLAGS),$(GOFLAGS)) $(BUILDFLAGS)

# FULL=1 gives the tests their full sizes, and SEED=N chooses their random numbers (internal/testing/effort).
override FULL := $(filter-out 0,$(FULL))
ifneq ($(FULL),)
export MILLRACE_TEST_FULL := 1
endif
ifneq ($(SEED),)
export MILLRACE_TEST_SEED := $(SEED)
endif
# A target that depends on `build` passes the binary to its tests, so that no test links it again.
WITH_BINARY := MILLRACE_TEST_BINARY=$(CURDIR)/$(BIN)

GOTESTSUM   := $(GO) run gotest.tools/gotestsum@v1.13.0 --format pkgname --hide-summary skipped
STATICCHECK := $(GO) run honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOVULNCHECK := $(GO) run golang.org/x/vuln/cmd/govulncheck@v1.11.0
ACTIONLINT  := $(GO) run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12

.DEFAULT_GOAL := help
.PHONY: help build install uninstall clients dist image licenses share check-dist check-engine check-deploy arm64 demo bench test test-all race race-quick compile-tests compile-releases compile-race sim crash crash-memory crash-disks mutants fuzz fuzz-coverage fuzz-mutants soak gate audit bench-kafka bench-neighbours bench-volume bench-vanish bench-against bench-bucket bench-link bench-sick bench-stages bench-page bench-sustained bench-soak bench-soak-page growth compat console compat-quick compile-clients compat-answers compat-three chaos chaos-stuck lint lint-go lint-scripts vulncheck release-check api generate docs figures clean

# Each group is a title and a pattern. A target appears in the first group whose pattern matches its name.
HELP_GROUPS := Everyday=build|install|demo|test|test-all|lint|generate|docs|clean;\
  Further checks of a change=race.*|api|compat.*|console|gate|audit|lint-.*;\
  Faults and fuzzing=sim|crash.*|chaos.*|fuzz.*|mutants|soak;\
  Benchmarks=bench.*|growth|figures;\
  Packages and releases=.*

help:
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | awk -F':.*## ' -v groups='$(HELP_GROUPS)' '\
	  BEGIN { n = split(groups, group, "; *|=") } \
	  { for (i = 1; $$1 !~ "^(" group[i + 1] ")$$"; i += 2); list[i] = list[i] sprintf("  make %-15s %s\n", $$1, $$2) } \
	  END { for (i = 1; i < n; i += 2) printf "%s%s\n%s", (i > 1 ? "\n" : ""), group[i], list[i] }'

build: ## build the static binary bin/millrace
	@echo "building $(BIN) (the first build fetches and compiles its modules: a minute or two on two cores)" >&2
	@set -o pipefail; $(GO) build -v -ldflags '$(LDFLAGS)' -o $(BIN) ./cmd/millrace 2>&1 | awk '\
	  /^go: downloading/ { print "  fetching " $$3 " " $$4; fflush(); next } \
	  /^[A-Za-z0-9_.\/-]+$$/ { if (++n % 25 == 0) { print "  " n " packages compiled, now " $$0; fflush() } next } { print }' >&2

install: build ## install the binary, manual pages and completions below PREFIX (default ~/.local); DESTDIR is put in front of it
	install -D -m 755 $(BIN) $(DESTDIR)$(PREFIX)/bin/millrace
	@$(call help_files,$(BIN),$(DESTDIR)$(PREFIX)/share)
	@case "$(DESTDIR):$$PATH:" in /* | *":$(PREFIX)/bin:"*) ;; *) echo "$(PREFIX)/bin is not in PATH: export PATH=\"$(PREFIX)/bin:\$$PATH\" makes a shell find millrace" >&2 ;; esac

uninstall: ## remove what install has installed
	rm -f $(DESTDIR)$(PREFIX)/bin/millrace $(DESTDIR)$(PREFIX)/share/man/man1/millrace{,-*}.1.gz $(addprefix $(DESTDIR)$(PREFIX)/share/,\
	  bash-completion/completions/millrace zsh/vendor-completions/_millrace fish/vendor_completions.d/millrace.fish)

include packaging/dist.mk

clients: ## build the commands for a running broker for macOS, Windows and 32-bit ARM, in dist/clients
	@set -e; for target in darwin/amd64 darwin/arm64 windows/amd64 linux/arm; do \
	  export GOOS=$${target%/*} GOARCH=$${target#*/}; file=dist/clients/millrace-$$GOOS-$$GOARCH; [ $$GOOS != windows ] || file=$$file.exe; \
	  $(GO) build -ldflags '$(LDFLAGS)' -o $$file ./cmd/millrace; echo "$$file"; done
	@for arch in 386 arm; do export GOARCH=$$arch; $(GO) vet $$($(GO) list -deps ./cmd/millrace | grep ^github.com/millrace/) || exit 1; done

demo: build ## start a broker, move the text of Go's own src through it, verify every record, print the latency table
	@$(BIN) demo

bench: build ## the short suite in 90 s, with a table and a report (BENCHFLAGS="-b HOST:PORT": use another broker, such as Apache Kafka)
	@mkdir -p dist
	@env -u MILLRACE_BROKERS $(BIN) bench suite short --again -1 --allow-disturbed --html dist/bench.html $(BENCHFLAGS)

gate: build ## nine workloads against the limits in bench/goals*.yaml, which suit any machine, and the cost of the recorder
	@rm -rf dist/gate; mkdir -p dist
	@env -u MILLRACE_BROKERS $(BIN) bench suite smoke --allow-disturbed --dir dist/gate || [ $$? = 4 ] # 4: a generator was the limit; the gate reports it
	@$(BIN) bench gate --allow-disturbed bench/goals.yaml dist/gate
	@env -u MILLRACE_BROKERS $(BIN) bench suite replicas --cell R3-20mb --cell R3-lone --allow-disturbed --dir dist/gate/replicas || [ $$? = 4 ]
	@$(BIN) bench gate --allow-disturbed bench/goals-replicas.yaml dist/gate/replicas
	$(GO) test ./broker -vet=off -count=1 -v -run TestTheRecorderCostsLittleCPU -alone

audit: build ## each API in its largest ordinary form on one large node, where no bystander may wait, and an old node; 8 minutes; CASES=regexp: by name; PROFILES=folder: store CPU profiles
	$(if $(PROFILES),@mkdir -p '$(PROFILES)')
	$(WITH_BINARY) $(GO) test ./test/audit -vet=off -count=1 -v -timeout 30m -run 'TestAudit/($(or $(CASES),.))' -large -profiles '$(abspath $(PROFILES))'

KAFKABENCH = $(GO) run ./bench/internal/kafkabench -millrace $(BIN) -commit '$(COMMIT)' -pairs $(or $(PAIRS),0) $(if $(SMALL),-small)
STAGEBENCH = $(GO) run ./bench/internal/stagebench -millrace $(BIN) -commit '$(COMMIT)'

# The steps are kept by commit, so a second call continues an interrupted run. Writing the pages makes the tree dirty, so the stages
# come last, and a later call for the same steps needs COMMIT=. They also run after a failed step, if the pages are of this commit.
bench-kafka: build ## measure BENCHMARKS.md beside Apache Kafka, the sizing and the tuning, and write those pages; 75 minutes, resumable; needs root; STEPS="everyday java": only these, for bench-page; PAIRS=N: so many pairs of runs; RATE: records/s of three-replicas (1000); SMALL=1 DIR=folder: only try it there
	@test/compat/setup.sh kafka
	@$(KAFKABENCH) -steps '$(STEPS)' $(if $(RATE),-replicas-rate $(RATE)) -dir $(or $(DIR),dist/bench-kafka/$(COMMIT)$(if $(RATE),-rate$(RATE))$(if $(PAIRS),-$(PAIRS))$(if $(SMALL),-small)); \
	  status=$$?; $(if $(STEPS)$(SMALL),,if grep -q '"commit": "$(COMMIT)"' bench/results/summary.json; then $(STAGEBENCH) || status=1; fi;) exit $$status

bench-neighbours: build ## print the latency of one client beside each of five noisy neighbours, beside Apache Kafka; 10 minutes; PAIRS=N CASES="alone large"
	@test/compat/setup.sh kafka
	@$(KAFKABENCH) -steps '$(or $(addprefix neighbours-,$(CASES)),neighbours)'

bench-volume: build ## print all cases on a modelled cloud volume, beside Apache Kafka; 12 minutes; needs root and 12 GiB of memory; PAIRS=N CASES="cold wide" PROFILE=narrow, small, laptop or free
	@test/compat/setup.sh kafka
	@$(KAFKABENCH) -profile '$(or $(PROFILE),cloud)' -steps '$(or $(addprefix volume-,$(CASES)),volume)'

bench-vanish: build ## print the failover from a host that vanishes without a reset, beside Apache Kafka; 3 minutes; needs nft; PAIRS=N
	@test/compat/setup.sh kafka
	@$(KAFKABENCH) -steps vanish

bench-against: build ## compare this build with OLD=binary in the main workloads of bench-kafka; 11 minutes; STEPS="everyday java-keys" PAIRS=N
	@test/compat/setup.sh kafka
	@$(KAFKABENCH) -old '$(or $(OLD),$(error name a binary of Millrace with OLD=path))' -steps '$(STEPS)'

bench-bucket: build ## tiered storage with an S3 server that takes 30 ms: latency of produce, catching up, memory; 4 minutes
	$(WITH_BINARY) $(GO) test ./test/e2e -run '^$$' -bench BucketCatchUp -benchtime 3x
	$(WITH_BINARY) $(GO) test ./test/e2e -run '^$$' -bench BucketProduce -benchtime 6x -timeout 20m

bench-link: build ## a cluster link into three nodes: throughput of a backlog, memory, and lag at 30 ms RTT; 3 minutes
	$(WITH_BINARY) $(GO) test ./test/e2e -vet=off -count=1 -v -run '^TestFiguresOfALink$$' -timeout 20m -link-figures

bench-sick: build ## print the latencies with one sick node of three; needs root; 2 minutes a run; SYSTEMS="millrace kafka" FAULTS="slow stuck" RUNS=3 SICK=controller
	$(if $(filter kafka,$(or $(SYSTEMS),kafka)),@test/compat/setup.sh kafka)
	@$(GO) run ./bench/internal/sickbench -millrace $(BIN) -systems '$(SYSTEMS)' -faults '$(FAULTS)' -runs '$(or $(RUNS),1)' -sick '$(SICK)'

bench-stages: build ## the CPU time and ceiling of each serial stage with GOMAXPROCS=16, for BENCHMARKS.md; 90 s; needs 8 GiB on the tmpfs DIR (/dev/shm)
	@$(STAGEBENCH) -dir '$(or $(DIR),/dev/shm)'

bench-page: ## write BENCHMARKS.md, its chart and the figures of the manual from the stored summary; DIR=folder: first replace the summary by the steps that are finished there
	@$(GO) run ./bench/internal/kafkabench $(if $(DIR),-partial -dir $(DIR),-page)

bench-sustained: build ## 50 MB/s for ten minutes in each durability mode; memory and latency must not grow; needs 20 GB of disk
	@rm -rf dist/sustained; mkdir -p dist
	@env -u MILLRACE_BROKERS $(BIN) bench suite sustained --again -1 --allow-disturbed --dir dist/sustained || [ $$? = 4 ]
	@$(BIN) bench gate bench/goals-sustained.yaml dist/sustained

bench-soak: build ## three nodes for MINUTES (60) at RATE MB/s (10), with retention, compaction and changing groups; nothing may drift; needs 4 GB in DIR (dist/soak)
	@$(GO) run ./bench/internal/soak -millrace $(BIN) -commit '$(COMMIT)' -length '$(or $(MINUTES),60)m' -rate '$(or $(RATE),10)' -dir '$(or $(DIR),dist/soak)'

bench-soak-page: ## write docs/soak.md and its chart from the stored result; FROM=dist/soak/soak.json stores that result first
	@$(GO) run ./bench/internal/soak -page '$(or $(FROM),bench/results/soak.json)'

growth: ## measure CPU and start by partitions, connections and bytes, and draw docs/growth.svg
	$(GO) test ./test/e2e -count=1 -v -run TestGrowth -timeout 30m -growth $(CURDIR)/docs/growth.svg

# test and test-all divide the tests between them. test-all has the following packages, which start the binary or the go
# command, simulate, or measure. The longest come first, so that no core is idle at the end.
LONG_PACKAGES := ./test/e2e ./cmd/... ./test/... ./examples/... ./kafkatest/... ./bench/... ./fuzz/... ./internal/tools/... ./internal/testing/...
# $(call without,PATTERNS,EXCLUDED) lists the packages of the first patterns that are not among the second ones.
without        = $$($(GO) list $(1) | grep -vxF "$$($(GO) list $(2))")
UNIT_PACKAGES  = $(call without,./...,$(LONG_PACKAGES))
# These tests of test/e2e are the end-to-end pass of test: records and groups across kill -9, and the failover of a cluster.
E2E_PASS      := ^(TestKillUnderLoad|TestKillUnderGroups|TestKilledLeadersLoseNoRecord)$$

# Go's test cache does not see the variables that a package reads before its first test, so it serves only the defaults.
UNCACHED = $(if $(MILLRACE_TEST_FULL)$(MILLRACE_TEST_SEED)$(TESTFLAGS),-count=1)
# $(call gotest,SUFFIX) runs go test. With JSON=NAME.json it stores the events in NAME<SUFFIX>.json.
gotest   = $(GOTESTSUM) $(if $(JSON),--jsonfile $(JSON:.json=$(1).json)) -- -vet=off -timeout $(if $(FULL),60m,20m) $(UNCACHED)
# A cached result depends on the modification time of the binary (internal/testing/binary), which each go build renews.
# This copy changes only with its content.
TESTED  := $(CURDIR)/bin/tested/millrace

test: $(if $(PKG),,build) ## the unit tests and one end-to-end pass with the real binary; PKG="engine test/e2e": all tests of these packages; FULL=1: full sizes; SEED=N: other random choices
	@.ci/need strace
ifeq ($(PKG),)
	@cmp -s $(BIN) $(TESTED) || install -D $(BIN) $(TESTED)
	@export MILLRACE_TEST_BINARY=$(TESTED); status=0; \
	  $(call gotest) $(TESTFLAGS) $(UNIT_PACKAGES) || status=1; \
	  $(call gotest,-e2e) -run '$(E2E_PASS)' $(TESTFLAGS) ./test/e2e && exit $$status
else
	$(call gotest) -count=1 $(addprefix ./,$(PKG:./%=%)) $(TESTFLAGS)
endif

test-all: build ## all Go tests that test leaves out: commands, clusters, upgrades from earlier releases, tools, the manual; FULL=1 and SEED=N as for test; EXCEPT=./fuzz/...: without these packages
	@.ci/need strace
	@read -r _ oldest <internal/testing/binary/releases.txt; git cat-file -e $$oldest 2>/dev/null || \
	  echo "skipped: the tests that build an earlier release, which need a clone with the whole history (git fetch --unshallow)"
	$(WITH_BINARY) $(call gotest) -count=1 -skip '$(E2E_PASS)' $(TESTFLAGS) $(if $(EXCEPT),$(call without,$(LONG_PACKAGES),$(EXCEPT)),$(LONG_PACKAGES))

# Long tests with a single goroutine, which cannot have data races.
ALONE := TestSimulatedQuorums|TestCrashAtEveryDirectOperation|TestCleaningMeetsEverything|TestCompactionAgainstModel|TestCrashDuringCompaction|TestRepairInterrupted|TestRandomHistoriesLoseNothing|TestIntervalCoversWhatItPromises|TestTenPerCentAreFound|TestABuildAgainstItselfDoesNotDiffer
ALONE := $(ALONE)|TestStateFollowsTheBatchesOfACompactedFollower|TestAnInterruptedCutLeavesNoState|TestNoFlippedBitOfACacheChangesALookUp
ALONE := $(ALONE)|TestRetentionLeavesNoUnsyncedSegmentBehind|TestALoweredBaseOffsetIsFoundInALogWithGaps|TestEachFlippedBitIsFoundAndRepaired
ALONE := $(ALONE)|TestEveryOperationFails|TestCrashAtEveryOperation|TestExactlyTheSettingsWithAnEffectAreRead|TestPacketLossIsNoSickness
# Packages without goroutines, and tests of the binary, which is built without the race detector.
SINGLE := test/(e2e|crash|audit|howto)|examples.*|cmd/.*|internal/(cli|client|ops|web)(/.*)?|wire|wire/.*|meta|group|share|txn|index|fuzz|fuzz/.*|internal/(storage/.*|security/(acl|sasl)|base/(list|schedule|csvtext|deadline|text.*|cgroup)|cluster/(balance|streams)|testing/.*|tools/sim)|bench/(report|internal/).*
SINGLE := $(SINGLE)|internal/(base/(diskspace|invariant|javaregexp|notation)|cluster/(reach|staleness|walltime)|fetch|nodecall|node/(backupapi|clusterlink/diff)|schemas/(avro|types))

CONCURRENT = $$($(GO) list ./... | grep -vE '/($(SINGLE))$$') ./internal/storage/iosched

# race-quick also leaves out the tools, the packages whose goroutines it sees in the tests of broker, and the tests that call effort.Costly.
TOOLS   := millrace/(bench.*|kafkatest|test/.*|internal/tools/.*)
HELPERS := internal/((schemas|security|config)(/.*)?|base/(stack|tcpport)|cluster/(leftbehind|ownname|wallclock))
HELPERS := $(HELPERS)|internal/node/(clusterlink/source|diagnosis|login|observe|oldclients|upkeep)

race-quick compile-race: SINGLE := $(SINGLE)|$(TOOLS)|$(HELPERS)
race-quick: export MILLRACE_TEST_SKIP_COSTLY := 1
race-quick: race ## like race, for the broker's packages and without the costly tests

# Only the test binaries are built with cgo. gotestsum and the go commands that tests start use the packages that are already compiled.
# By default the race detector sleeps for a second at the end of each package.
race: build ## test the concurrent packages with the race detector (needs a C compiler)
	@$(WITH_BINARY) $(GOTESTSUM) $(if $(JSON),--jsonfile $(JSON)) --raw-command -- env CGO_ENABLED=1 $(GO) test -json -race -exec 'env CGO_ENABLED=$(CGO_ENABLED) GORACE=atexit_sleep_ms=50' \
	  -short -vet=off -count=1 -skip '^($(subst $() ,,$(ALONE)))$$' -timeout 25m $(TESTFLAGS) $(CONCURRENT)

# These targets fill the build cache for the tests, race-quick and compat-quick, so that no compiler competes with a test.
compile-tests:
	@$(GO) list -export -test ./... >/dev/null

compile-releases:
	@$(GO) test ./internal/testing/binary -vet=off -count=1 -timeout 30m -run '^TestEachReleaseBuildsAndRuns$$'

compile-race:
	@CGO_ENABLED=1 $(GO) list -race -export -test $(CONCURRENT) >/dev/null

compile-clients:
	@test/compat/setup.sh quick
	@$(GOTESTSUM) --version

sim: ## simulate clusters for HOURS of simulated time (default 2), then 3,000 clusters with a late replica; the invariants are checked after every event
	$(GO) test ./internal/tools/sim -vet=off -count=1 -v -run 'TestSeeds|TestTieredSeeds|TestTransactions|TestLateReplicas|TestSameSeedSameStory' -timeout 90m -sim.late 3000 -sim.hours $(HOURS) $(if $(SEED),-sim.seed $(SEED))

crash: crash-memory crash-disks ## random power cuts, torn writes, disk errors and kills; FULL=1: 1,000 cuts and 2,000 kills for a release

crash-memory: ## the half of crash with a disk in memory; it only computes
	$(GO) test ./engine -vet=off -count=1 -v -timeout 180m -run 'TestCrash$(if $(FULL),|TestJournalCrash,At)|TestEveryOperationFails|TestTorn|TestFlipped' -crash.bits 1 $(if $(FULL),-crash.tail 262144 -crash.seeds 60,-crash.tail 32768 -crash.seeds 20) $(if $(SEED),-crash.seed $(SEED))

crash-disks: build ## the half of crash with the real binary and real file systems; it mostly waits
	@.ci/need strace mkfs.xfs=xfsprogs
	@[ "$$(id -u)" = 0 ] || echo "skipped: power cuts and full disks, because only root can mount file systems"
	$(GO) build -ldflags '$(LDFLAGS) -X github.com/millrace/millrace/internal/storage/iosched.switching=on' -o $(BIN)-switching ./cmd/millrace
	$(GO) test ./test/crash -vet=off -count=1 -v -run '^TestPowerCuts$$' -millrace $(CURDIR)/$(BIN)-switching -cuts $(if $(FULL),50,7) $(if $(SEED),-seed $(SEED))
	$(GO) test ./test/crash -vet=off -count=1 -v -timeout 120m -millrace $(CURDIR)/$(BIN) $(if $(FULL),-cuts 250 -kills 2000 -faults 20 -fills 100 -damages 500 -late 42,-cuts 10 -kills 50 -faults 1 -fills 4 -damages 30 -late 3) $(if $(SEED),-seed $(SEED))

mutants: ## remove each guard from the code and expect a failing test; N=6: six, chosen by SEED; GUARD=regexp: by name; KILLERS=deterministic or timed: by kind of test
	$(GO) test ./internal/testing/mutants -vet=off -count=1 -v -timeout 180m -mutants $(or $(N),1000) $(if $(GUARD),-guard '$(GUARD)') $(if $(KILLERS),-killers $(KILLERS))

fuzz: $(if $(N),,build) ## run every fuzz target for T (default 60s each); TARGETS="a b": only these; N=1000000: on so many inputs, blindly, which is some ten times as many a second
ifeq ($(N),)
	$(BIN) fuzz run --time $(T) $(if $(CORPUS),--corpus $(CORPUS)) $(TARGETS)
else
	@GO='$(GO)' .ci/fuzz-inputs $(N) $(TARGETS)
endif

fuzz-coverage: ## list the lines of the storage decoders, of recovery and of the writers that the corpus does not reach; fails below 90 %
	@.ci/fuzz-coverage

fuzz-mutants: ## plant each bug of fuzz/mutants/bugs_test.go, and expect fuzzing to find nine of ten; BUG=regexp: by name
	$(GO) test ./fuzz/mutants -vet=off -count=1 -v -timeout 180m -plant '$(or $(BUG),.)' -search $(T)

soak: ## the full figures, 35 minutes: KILLS (200) kills -9 under load and under groups, ROUNDS rebalance storms, 2 GiB compacted beside Kafka, every client's 200,000 records
	MILLRACE_TEST_FULL=1 $(GO) test ./test/e2e -count=1 -v -run 'TestKill|TestRebalanceStorm' -timeout 60m -kills $(or $(KILLS),200) -storm-rounds $(ROUNDS)
	@test/compat/setup.sh
	$(GO) test ./test/compat -tags compat -count=1 -v -run 'TestCompaction|TestProduceDuring|TestPrograms' -timeout 60m -records 200000 -compaction.mib 2048 -compaction.keys 1000000 -compaction.kills 10 -compaction.quiet 28s

COMPAT = $(WITH_BINARY) $(GOTESTSUM) $(if $(JSON),--jsonfile $(JSON)) -- -tags compat -vet=off -count=1 -timeout 40m ./test/compat
# `make test-all` runs the examples in Go.
EXAMPLES = $(WITH_BINARY) $(GOTESTSUM) $(if $(JSON),--jsonfile $(JSON:.json=-examples.json)) -- -tags compat -vet=off -count=1 -run '^Test(Python|Java)$$' ./examples

compat: build ## third-party clients and tools against the real binary, compared with Apache Kafka (installs them first)
	@test/compat/setup.sh
	$(COMPAT) $(COMPATFLAGS)

console: build ## the share of compat that tests the web console in Chromium; GIB=10: also measure a producer beside a search through so much
	@test/compat/setup.sh browser
	$(COMPAT) -run '^TestConsole' -only none $(if $(GIB),-console.gib $(GIB)) $(COMPATFLAGS)

QUICK_TESTS := TestJava(Producer|Consumer|Admin)|TestKafkaTools|TestSecured(Tools|Programs)|TestPrograms(MoveEveryRecord|SharePartitions|Commit|Transact)
QUICK_TESTS := $(QUICK_TESTS)|TestDifferen.*|TestStoredAnswers|TestBucketOfRclone|TestTheLedgerSeesWhatIsWrong|TestSerializersOfPython|TestKerberosClients

compat-quick: build ## a share of compat without a Kafka broker: Java, librdkafka, franz-go, Kafka's tools, and the stored answers of Kafka
	@test/compat/setup.sh quick
	$(EXAMPLES) & \
	  $(COMPAT) -run '^($(QUICK_TESTS))$$' -parallel 4 -only kcat,franz-go,confluent-kafka -records 5000 -diff.stored -daily-use 0 $(COMPATFLAGS); \
	  status=$$?; wait $$! && exit $$status

compat-answers: build ## ask a live Kafka, and renew its stored answers in test/compat/testdata/kafka
	@test/compat/setup.sh quick
	$(COMPAT) -run '^TestDifferential' -only franz-go -diff.record -daily-use 0 $(COMPATFLAGS)

compat-three: build ## the clients of compat against three brokers that are restarted one after the other; transactions also while brokers and clients are killed; SECURE=1: with TLS, logins and ACLs
	@test/compat/setup.sh
	@$(WITH_BINARY) .ci/compat-three '$(GOTESTSUM)' $(COMPATFLAGS)
	$(if $(SECURE),,$(WITH_BINARY) $(GOTESTSUM) -- -tags compat -vet=off -count=1 -timeout 40m ./test/compat -run 'TestProgramsTransact|TestTransactionsSurviveRestarts|TestExactlyOnce|TestShareGroupUnderKills|TestShareConsumerOfJavaSurvivesRestarts' -txn.nodes 3 -txn.faults 5s -txn.kills 5 $(COMPATFLAGS))

chaos: build ## an order system on three nodes with KILLS kills and other faults (15; 200 for a long run); TRANSACTIONS under kills (as many as 6 s allow; 1000000); SEED repeats the faults; SEPARATE=1 adds three separate controllers
	@test/compat/setup.sh chaos
	@$(GO) run ./test/chaos -kills $(or $(KILLS),15) $(if $(SEED),-seed $(SEED)) $(if $(SEPARATE),-separate)
	@$(GO) run ./test/chaos transactions -count $(if $(TRANSACTIONS),$(TRANSACTIONS) -writers 100,1000000 -limit 6s) $(if $(SEED),-seed $(SEED)) $(if $(SEPARATE),-separate)

chaos-stuck: build ## stop the disk of each node in turn under three client libraries, commits and transactions: no loss, no wait over 2 s; needs root
	@test/compat/setup.sh chaos
	@$(GO) run ./test/chaos stuck

lint: lint-go lint-scripts ## gofmt, the width of lines, dense statements, go vet, staticcheck, actionlint, ShellCheck, and the types of the Python and JavaScript sources

lint-go:
	@files=$$(.ci/files '*.go') || exit 1; out=$$(gofmt -l $$files); test -z "$$out" || { echo "gofmt would change:"; echo "$$out"; exit 1; }
	$(GO) test ./internal/testing/deps -vet=off -count=1 -run '^(TestGoFitsItsWidth|TestOneStatementDoesOneThing)$$'
	$(GO) vet -tags compat,dist ./...
	$(STATICCHECK) -tags compat,dist ./...
	$(GO) -C .ci/api vet .
	$(GO) -C test/compat/clients/go vet ./contract ./franz-go ./kafka-go ./kcat ./sarama
	$(GO) -C test/compat/clients/older vet ./...
	CGO_ENABLED=1 $(GO) -C test/compat/clients/go vet ./confluent-kafka-go
	CGO_ENABLED=1 $(GO) -C test/compat/clients/schemas/serializers vet .
	$(ACTIONLINT) -shellcheck= -pyflakes= .github/workflows/*.yml

lint-scripts:
	@.ci/lint-scripts

vulncheck: ## look for known vulnerabilities in the modules; the result changes with Go's database, not with a change
	@.ci/vulncheck $(GOVULNCHECK)

release-check: ## the checks of a release that .ci/run leaves out, with a new seed; SEED=N repeats or continues a run; STEPS="a b" selects steps
	@.ci/release-check

api: ## compare the exported names of the public packages with each release; none may be missing
	@$(GO) -C .ci/api run . $(CURDIR)

generate: ## generate the wire codec, and the pages of settings, metrics and commands and the output in docs/concepts.md
	$(GO) generate ./wire/...
	$(GO) test ./internal/config ./internal/admin ./cmd/millrace -count=1 -run ^TestPageOf -rewrite

docs: ## build the manual as a site with search in dist/docs, and check its links (needs Node 26); DOCS_BASE=/path/: for that path of a server
	@packaging/site/build.sh

figures: build ## measure start, idle costs, 10,000 partitions and the restart after kill -9
	MILLRACE_TEST_FULL=1 $(WITH_BINARY) $(GO) test ./test/e2e -count=1 -v -run 'TestFigures' -timeout 30m -figures

clean: ## remove the build output
	rm -rf bin dist
