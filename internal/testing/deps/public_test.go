package deps

import (
	"bytes"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// private lists the folders outside internal/ that are no packages for other modules.
var private = []string{"cmd", "test", "e2e", "compat", "chaos", "crash", "fuzz", "examples"}

func isPublic(path string) bool {
	name, ours := strings.CutPrefix(path, module)
	first, _, _ := strings.Cut(name, "/")
	return ours && !slices.Contains(private, first) && !isInternal(path)
}

func isInternal(path string) bool {
	return strings.HasPrefix(path, module) && slices.Contains(strings.Split(path, "/"), "internal")
}

// TestInternalTypesHavePublicNames looks at every type that another module meets when it uses the
// public packages: in the signatures of their exported names, and in the methods and fields of the
// types that it gets there. Another module cannot import an internal package, so it could not
// declare a variable or a func with such a type.
func TestInternalTypesHavePublicNames(t *testing.T) {
	if testing.Short() {
		t.Skip("it compiles all packages")
	}
	cmd := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}}\t{{.Export}}", module+"...")
	var problems bytes.Buffer
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, &problems)
	}
	exports := map[string]string{}
	var public []string
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), "\t")
		exports[path] = file
		if isPublic(path) && file != "" {
			public = append(public, path)
		}
	}
	if len(public) < 10 {
		t.Fatalf("go list named only %d public packages", len(public))
	}
	imports := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	names := namesOf{aliases: map[*types.TypeName]bool{}, first: map[*types.TypeName]string{}, seen: map[types.Type]bool{}}
	var packages []*types.Package
	for _, path := range public {
		p, err := imports.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		packages = append(packages, p)
		for _, name := range p.Scope().Names() {
			if o, ok := p.Scope().Lookup(name).(*types.TypeName); ok && o.Exported() && o.IsAlias() {
				if n, ok := types.Unalias(o.Type()).(*types.Named); ok {
					names.aliases[n.Obj()] = true
				}
			}
		}
	}
	for _, p := range packages {
		for _, name := range p.Scope().Names() {
			if o := p.Scope().Lookup(name); o.Exported() {
				names.visit(o.Type(), strings.TrimPrefix(p.Path(), module)+"."+name)
			}
		}
	}
	var missing []string
	for o, where := range names.first {
		if !names.aliases[o] {
			missing = append(missing, fmt.Sprintf("%s.%s has no public name, but %s shows it: add an alias (type %s = %s.%s) to that package",
				strings.TrimPrefix(o.Pkg().Path(), module), o.Name(), where, o.Name(), o.Pkg().Name(), o.Name()))
		}
	}
	slices.Sort(missing)
	for _, m := range missing {
		t.Error(m)
	}
}

// namesOf collects the internal types that can be reached from exported names.
type namesOf struct {
	aliases map[*types.TypeName]bool   // types with a public name
	first   map[*types.TypeName]string // internal types, with the exported name that leads to them
	seen    map[types.Type]bool
}

func (n *namesOf) visit(t types.Type, where string) {
	t = types.Unalias(t)
	if n.seen[t] {
		return
	}
	n.seen[t] = true
	switch t := t.(type) {
	case *types.Named:
		o := t.Obj()
		if o.Pkg() == nil || !strings.HasPrefix(o.Pkg().Path(), module) {
			return
		}
		if isInternal(o.Pkg().Path()) {
			n.first[o] = where
		}
		for arg := range t.TypeArgs().Types() {
			n.visit(arg, where)
		}
		for m := range t.Methods() {
			if m.Exported() {
				n.visit(m.Type(), where+"."+m.Name())
			}
		}
		n.visit(t.Underlying(), where)
	case *types.Struct:
		for f := range t.Fields() {
			if f.Exported() {
				n.visit(f.Type(), where+"."+f.Name())
			}
		}
	case *types.Interface:
		for m := range t.Methods() {
			if m.Exported() {
				n.visit(m.Type(), where+"."+m.Name())
			}
		}
	case *types.Signature:
		n.visit(t.Params(), where)
		n.visit(t.Results(), where)
	case *types.Tuple:
		for v := range t.Variables() {
			n.visit(v.Type(), where)
		}
	case *types.Map:
		n.visit(t.Key(), where)
		n.visit(t.Elem(), where)
	case interface{ Elem() types.Type }: // pointers, slices, arrays and channels
		n.visit(t.Elem(), where)
	}
}

// Each public package shows in an example how it is used, and go test runs the example.
func TestPublicPackagesHaveAnExample(t *testing.T) {
	out, err := exec.Command("go", "list", "-f", "{{.ImportPath}}\t{{.Name}}\t{{.Dir}}", module+"...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for line := range strings.Lines(string(out)) {
		f := strings.Split(strings.TrimSpace(line), "\t")
		if !isPublic(f[0]) || f[1] == "main" || slices.Contains(partsOf, strings.TrimPrefix(f[0], module)) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(f[2], "example_test.go"))
		if err != nil || !bytes.Contains(text, []byte("\nfunc Example")) || !bytes.Contains(text, []byte("// Output:")) {
			t.Errorf("%s has no example_test.go with an example that runs, %v", f[0], err)
		}
	}
}

// partsOf lists packages that belong to another one, which has the example.
var partsOf = []string{"bench/floor", "bench/host", "bench/report", "bench/report/chart", "bench/trial", "wire/wiretest"}
