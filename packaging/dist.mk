# Archives, packages and images in dist/. They need Linux and the tools that `.ci/need` installs.

# Each gets an archive. Those of Linux also get a .deb, an .rpm and the images.
PLATFORMS ?= linux/amd64 linux/arm64

NFPM := $(GO) run github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1
OUT  ?= dist
HERE := dist/linux-$(shell $(GO) env GOHOSTARCH)/millrace

# The modules of Testcontainers take the tag for a release of Confluent, and refuse KRaft below 7.0.0.
CONFLUENT_TAG := 7.9.0

# 0.4.0-rc.1 gives 0.4.0~rc.1, which dpkg and rpm order before 0.4.0.
export PACKAGE_VERSION := $(subst -,~,$(VERSION))
export PACKAGE_COMMIT  := $(COMMIT)
# Files get the time of the commit, so that the same source gives the same packages.
export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || stat -c %Y go.mod)

linux = $(patsubst linux/%,%,$(filter linux/%,$(PLATFORMS)))
sums  = (cd dist && sha256sum $$(ls | grep -E '\.(tar\.gz|deb|rpm|tar)$$') > SHA256SUMS)

# $(call help_files,BINARY,DIR) writes manual pages and completions, made from the help of the commands.
help_files = mkdir -p $(2)/{man/man1,bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d} \
	&& $(1) man $(2)/man/man1 && gzip -9nf $(2)/man/man1/millrace*.1 \
	&& $(1) completion bash > $(2)/bash-completion/completions/millrace \
	&& $(1) completion zsh > $(2)/zsh/vendor-completions/_millrace \
	&& $(1) completion fish > $(2)/fish/vendor_completions.d/millrace.fish

.SECONDARY:

dist: $(foreach p,$(PLATFORMS),archive-$(subst /,-,$(p))) $(addprefix packages-,$(linux)) ## archives, .deb and .rpm with checksums in dist/
	@$(sums); ls -sh1 dist/*.tar.gz dist/*.deb dist/*.rpm

binary-%:
	@mkdir -p dist/$*
	GOOS=$(word 1,$(subst -, ,$*)) GOARCH=$(word 2,$(subst -, ,$*)) $(GO) build -ldflags '$(LDFLAGS)' -o dist/$*/ ./cmd/millrace

share: binary-$(notdir $(patsubst %/,%,$(dir $(HERE))))
	@rm -rf dist/share; $(call help_files,$(HERE),dist/share)

archive-%: binary-% share licenses
	@rm -rf dist/pack/$*; mkdir -p dist/pack/$*/millrace; cp -r dist/$*/millrace* dist/share dist/licenses.txt LICENSE README.md dist/pack/$*/millrace/
	@tar -C dist/pack/$* --sort=name --owner=0 --group=0 --numeric-owner --mtime=@$(SOURCE_DATE_EPOCH) -cf - millrace | gzip -n > dist/millrace-$*.tar.gz

packages-%: binary-linux-% share licenses
	@rm -f dist/millrace*_$*.deb dist/millrace-*$(if $(filter amd64,$*),x86_64,aarch64).rpm
	@ARCH=$* $(NFPM) package -f packaging/nfpm.yaml -p deb -t dist/
	@ARCH=$* $(NFPM) package -f packaging/nfpm.yaml -p rpm -t dist/

# The licences of all modules in the binary, which must go along with it
licenses:
	@mkdir -p $(OUT); { cat LICENSE; printf '\n\n=== Go ===\n'; cat "$$($(GO) env GOROOT)/LICENSE" internal/web/console/page/lib/LICENSES.txt; \
	  $(GO) list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}' ./cmd/millrace | sort -u | \
	  while read -r module dir; do printf '\n\n=== %s ===\n' "$$module"; find "$$dir" -maxdepth 1 \( -name 'LICEN[SC]E*' -o -name 'NOTICE*' \) -exec cat {} +; done; } > $(OUT)/licenses.txt

image: $(addprefix image-,$(linux)) | $(filter dist,$(MAKECMDGOALS)) ## images for `docker load`, without a Docker engine: dist/millrace-image-*.tar, and dist/millrace-testcontainers-*.tar
	@$(sums); ls -sh1 dist/*.tar

image-%: binary-linux-% licenses
	@.ci/need buildah update-ca-certificates=ca-certificates
	@rm -rf dist/image/$*; mkdir -p dist/image/$*/files/out; cp dist/linux-$*/millrace dist/licenses.txt dist/image/$*/files/out/
	@packaging/layout.sh dist/image/$*/files/out
	@packaging/shell.sh $* dist/image/$*/shell
	@packaging/image.sh $* millrace dist/millrace-image-$*.tar --build-context build=dist/image/$*/files .
	@ALSO_TAG=$(CONFLUENT_TAG) packaging/image.sh $* millrace-testcontainers dist/millrace-testcontainers-$*.tar --build-context shell=dist/image/$*/shell --build-context millrace=dist/image/$*/files packaging/testcontainers

check-dist: ## install, run and remove what `make dist image` has built, in directories and networks of their own
	@.ci/need mmdebstrap rpm systemd-analyze=systemd ip=iproute2 curl qemu-aarch64-static=qemu-user-static
	$(GOTESTSUM) $(if $(JSON),--jsonfile $(JSON)) -- -tags dist -vet=off -count=1 -parallel 4 -timeout 15m ./test/dist -skip '^Test(Deploy|Engine)'

check-engine: image-$(shell $(GO) env GOHOSTARCH) ## run both images and deploy/compose.yaml in a temporary Podman; ENGINE=docker: in your Docker
	@[ "$(ENGINE)" = docker ] || .ci/need podman crun iptables ip=iproute2 /usr/lib/podman/netavark=netavark /usr/lib/podman/aardvark-dns=aardvark-dns
	@command -v micromamba >/dev/null && command -v $(or $(ENGINE),podman) >/dev/null || \
	  { echo "skipped: the checks with a container engine, which need $(or $(ENGINE),podman), and micromamba to install Docker Compose"; exit 0; }; \
	  tools=$$(test/dist/tools.sh) && MILLRACE_TEST_TOOLS=$$tools \
	  $(GOTESTSUM) $(if $(JSON),--jsonfile $(JSON:.json=-engine.json)) -- -tags dist -vet=off -count=1 -timeout 15m -exec $(CURDIR)/test/dist/engine.sh ./test/dist -run '^TestEngine'

check-deploy: build check-engine ## check-engine, and the chart, the alerts and the dashboard of deploy/ with Kubernetes' control plane and Prometheus
	@.ci/need ip=iproute2
	@command -v micromamba >/dev/null || { echo "skipped: the checks of deploy/, which need micromamba to install Kubernetes and Helm"; exit 0; }; \
	  tools=$$(test/dist/tools.sh) && MILLRACE_TEST_TOOLS=$$tools $(WITH_BINARY) \
	  $(GOTESTSUM) $(if $(JSON),--jsonfile $(JSON)) -- -tags dist -vet=off -count=1 -parallel 3 -timeout 20m ./test/dist -run '^TestDeploy'

# Kills, hostile clients, groups and old data on one node. The elections of a cluster are too quick for an emulated processor.
ARM64_TESTS := TestKillUnderLoad|TestHostileFrames|TestSlowAndIdleClients|TestMetricsTellWhatWasDone|TestReplicasOfOneBroker|TestPartitionOfAnOldKafka|TestRebalanceStorm

arm64: ## run the demo and a share of the end-to-end tests with the binary for linux/arm64, by qemu
	@.ci/need qemu-aarch64-static=qemu-user-static
	@test -e dist/linux-arm64/millrace || $(MAKE) binary-linux-arm64
	@.ci/arm64 dist/linux-arm64/millrace demo --input README.md --duration 2s --rate 100 --html ''
	.ci/arm64 $(GOTESTSUM) $(if $(JSON),--jsonfile $(JSON)) -- -vet=off -count=1 -timeout 10m ./test/e2e -run '^($(ARM64_TESTS))$$' -millrace $(CURDIR)/dist/linux-arm64/millrace -kills 3 -storm-rounds 3
