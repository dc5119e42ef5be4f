// Package howto follows the pages of docs/how-to with the real binary. It takes the commands from the
// Markdown, and changes their addresses, paths and waiting times.
package howto

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

const pagesDir = "../../docs/how-to"

// followed has the test of each page that needs only this machine.
var followed = map[string]func(*page){
	"back-up":                  backUp,
	"benchmark":                benchmark,
	"change-listeners":         changeListeners,
	"connect-a-store":          connectAStore,
	"keep-a-standby":           keepAStandby,
	"mirror-a-cluster":         mirrorACluster,
	"move-from-kafka":          moveFromKafka,
	"move-schemas":             moveSchemas,
	"rebalance":                rebalance,
	"recover-a-lost-majority":  recoverALostMajority,
	"remove-a-node":            removeANode,
	"repair-a-log":             repairALog,
	"replace-a-disk":           replaceADisk,
	"replace-a-lost-disk":      replaceALostDisk,
	"restore-a-cluster":        restoreACluster,
	"restore-one-node":         restoreOneNode,
	"restore-one-topic":        restoreOneTopic,
	"secure-a-server":          secureAServer,
	"separate-the-controllers": separateTheControllers,
	"start-a-cluster":          startACluster,
	"tier-a-topic":             tierATopic,
	"tune":                     tune,
	"upgrade":                  upgrade,
}

// notFollowed has the reason for each other page.
var notFollowed = map[string]string{
	"benchmark-from-several-machines": "it needs ssh to other machines, or Kubernetes",
	"install-on-kubernetes":           "it needs Kubernetes",
	"restore-on-kubernetes":           "it needs Kubernetes",
	"run-with-compose":                "it needs a container engine",
	"scale-on-kubernetes":             "it needs Kubernetes",
	"secure-a-running-cluster":        "test/e2e/securing_test.go follows it under load",
}

func TestMain(m *testing.M) {
	effort.DefaultParallel(4) // The tests mostly wait for elections and heartbeats.
	os.Exit(m.Run())
}

func TestEachHowToIsFollowedOrExplained(t *testing.T) {
	paths, err := filepath.Glob(filepath.Join(pagesDir, "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		name := strings.TrimSuffix(filepath.Base(path), ".md")
		if (followed[name] != nil) == (notFollowed[name] != "") {
			t.Errorf("%s needs either a test in followed, or a reason in notFollowed", path)
		}
	}
	if named := len(followed) + len(notFollowed); named != len(paths) {
		t.Errorf("the tables name %d pages, and %d exist", named, len(paths))
	}
}

func TestHowTo(t *testing.T) {
	for name, follow := range followed {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := openPage(t, name)
			follow(p)
			if len(p.blocks) > 0 {
				t.Errorf("the test has not reached this block:\n%s", p.blocks[0])
			}
		})
	}
}
