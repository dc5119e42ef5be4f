//go:build compat

package examples

import (
	"os"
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
	mustRun(t, "grep", "-xFf", "python/requirements.txt", "../test/compat/clients/python/requirements.txt") // the same version
	t.Run("producer", func(t *testing.T) { testProducer(t, python, "python/producer.py") })
	t.Run("group", func(t *testing.T) { testGroup(t, python, "python/group.py") })
}

// TestJava gets the client from java/pom.xml, as the README does. It compiles the programs once for
// all runs.
func TestJava(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	classPath := "java:" + dir + ":" + dir + "/*"
	mustRun(t, "mvn", "-q", "-B", "-f", "java", "dependency:copy-dependencies", "-DoutputDirectory="+dir)
	mustRun(t, "javac", "-J"+shortRun, "-cp", classPath, "-d", dir, "java/Producer.java", "java/Group.java")
	t.Run("producer", func(t *testing.T) { testProducer(t, "java", shortRun, "-cp", classPath, "Producer") })
	t.Run("group", func(t *testing.T) { testGroup(t, "java", shortRun, "-cp", classPath, "Group") })
}

// shortRun turns off the optimising compiler of the JVM, which saves CPU in a short run.
const shortRun = "-XX:TieredStopAtLevel=1"
