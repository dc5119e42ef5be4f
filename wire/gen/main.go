// Gen writes the codecs of package wire from the definitions in wire/messages. The package comment
// of wire explains the notation. Run it with go generate in the directory wire. From
// messages/00_produce.msg it writes zz_00_produce.go. From all definitions together it writes
// zz_apis.go, and the table for the tests in wiretest/zz_messages.go. It also writes the codecs of
// stored records in internal/storage/topicrecords.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

func main() {
	if err := run("."); err != nil {
		fmt.Fprintln(os.Stderr, "gen:", err)
		os.Exit(1)
	}
}

// run writes the zz_ files, and removes those without a definition.
func run(dir string) error {
	files, err := generate(dir)
	if err != nil {
		return err
	}
	old, err := generated(dir)
	if err != nil {
		return err
	}
	for _, name := range old { // files whose definition was removed
		if _, keep := files[name]; !keep {
			if err := os.Remove(filepath.Join(dir, name)); err != nil {
				return err
			}
		}
	}
	for name, src := range files {
		if err := os.WriteFile(filepath.Join(dir, name), src, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// generated returns the paths of the existing zz_ files, relative to the wire directory.
func generated(dir string) (names []string, err error) {
	for _, subdir := range []string{".", schemaDir} {
		found, err := filepath.Glob(filepath.Join(dir, subdir, "zz_*.go"))
		if err != nil {
			return nil, err
		}
		for _, name := range found {
			names = append(names, filepath.Join(subdir, filepath.Base(name)))
		}
	}
	return names, nil
}

// generate returns the content of all generated files by their path from the wire directory.
func generate(dir string) (map[string][]byte, error) {
	files, err := generateAPIs(dir)
	if err != nil {
		return nil, err
	}
	names, err := filepath.Glob(filepath.Join(dir, schemaDir, "records", "*.msg"))
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		src, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		records, err := parseRecords(filepath.Base(name), string(src))
		if err != nil {
			return nil, err
		}
		if files[filepath.Join(schemaDir, outputName(name))], err = emitRecords(filepath.Base(name), records); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return files, nil
}

// outputName returns the name of the file that is generated from a file of definitions.
func outputName(path string) string {
	return "zz_" + strings.TrimSuffix(filepath.Base(path), ".msg") + ".go"
}

// generateAPIs returns the generated files of the wire directory itself.
func generateAPIs(dir string) (map[string][]byte, error) {
	names, err := filepath.Glob(filepath.Join(dir, "messages", "*.msg"))
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("no definitions in %s", filepath.Join(dir, "messages"))
	}
	files := map[string][]byte{}
	var apis []*api
	for _, name := range names {
		src, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		a, err := parse(filepath.Base(name), string(src))
		if err != nil {
			return nil, err
		}
		apis = append(apis, a)
		if files[outputName(name)], err = emitAPI(a); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	slices.SortFunc(apis, func(a, b *api) int { return a.key - b.key })
	for i, a := range apis[1:] {
		if a.key == apis[i].key {
			return nil, fmt.Errorf("%s and %s have the same key", apis[i].file, a.file)
		}
	}
	if files["zz_apis.go"], err = emitTable(apis); err != nil {
		return nil, err
	}
	files["wiretest/zz_messages.go"], err = emitMessages(apis)
	return files, err
}
