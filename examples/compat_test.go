//go:build compat

package examples

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestPython uses the client that `test/compat/setup.sh quick` installs.
func TestPython(t *testing.T) {
	t.Parallel()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	python := filepath.Join(cache, "millrace-compat", "clients-python", "bin", "python3")
	if out, err := exec.Command(python, "-m", "pip", "install", "--dry-run", "--no-index", "-r", "python/requirements.txt").CombinedOutput(); err != nil {
		t.Fatalf("python/requirements.txt does not name the client of test/compat: %v\n%s", err, out)
	}
	t.Run("producer", func(t *testing.T) { testProducer(t, python, "python/producer.py") })
	t.Run("group", func(t *testing.T) { testGroup(t, python, "python/group.py") })
}

// TestJava gets the client from java/pom.xml, as the README does.
func TestJava(t *testing.T) {
	t.Parallel()
	jars := t.TempDir()
	if out, err := exec.Command("mvn", "-q", "-B", "-f", "java", "dependency:copy-dependencies", "-DoutputDirectory="+jars).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	// Without the optimising compiler a short run of the JVM needs much less CPU.
	java := func(file string) []string {
		return []string{"java", "-XX:TieredStopAtLevel=1", "-cp", "java:" + jars + "/*", "java/" + file}
	}
	t.Run("producer", func(t *testing.T) { testProducer(t, java("Producer.java")...) })
	t.Run("group", func(t *testing.T) { testGroup(t, java("Group.java")...) })
}
