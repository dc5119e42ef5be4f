package deps

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A test must make the same random choices in each run, so that an old fault cannot fail an
// unrelated change. The global generator and the clock give other values each time.
func TestNoTestIsSeededByChance(t *testing.T) {
	files := 0
	err := filepath.WalkDir(filepath.Join("..", "..", ".."), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (d.Name() == ".git" || d.Name() == "testdata") {
			return filepath.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		files++
		for _, at := range chanceSeeds(t, path, string(source)) {
			t.Errorf("%s: the clock or the global generator makes a random choice: use effort.Seed", at)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if files < 200 {
		t.Errorf("only %d files were read", files)
	}
}

func TestChanceSeedsAreFound(t *testing.T) {
	for statement, want := range map[string]int{
		"seed := uint64(time.Now().UnixNano())":                    1,
		"*firstSeed = time.Now().Unix()":                           1,
		"r := rand.New(rand.NewPCG(1, uint64(time.Now().Unix())))": 1,
		"i := rand.IntN(3)":                                        1,
		"open(rand.Uint64)":                                        1,
		"var r *rand.Rand = rand.New(rand.NewPCG(seed, 1))":        0,
		"began := time.Now()":                                      0,
	} {
		source := "package p\nimport \"math/rand/v2\"\nfunc f() {\n" + statement + "\n}"
		if got := chanceSeeds(t, "p.go", source); len(got) != want {
			t.Errorf("%s: found %v, want %d", statement, got, want)
		}
	}
}

// chanceSeeds returns the places where a file uses the global generator of math/rand, or passes the
// clock to a new generator or to a variable with "seed" in its name.
func chanceSeeds(t *testing.T, path, source string) (places []token.Position) {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	text := func(n ast.Node) string {
		return source[positions.Position(n.Pos()).Offset:positions.Position(n.End()).Offset]
	}
	mathRand := slices.ContainsFunc(file.Imports, func(i *ast.ImportSpec) bool {
		return i.Name == nil && strings.HasPrefix(i.Path.Value, `"math/rand`)
	})
	randTypes := []string{"rand.Rand", "rand.Source", "rand.PCG", "rand.ChaCha8", "rand.Zipf"}
	ast.Inspect(file, func(n ast.Node) bool {
		found := false
		switch n := n.(type) {
		case *ast.AssignStmt:
			found = strings.Contains(strings.ToLower(text(n.Lhs[0])), "seed") && strings.Contains(text(n), "time.Now().Unix")
		case *ast.CallExpr:
			found = strings.HasPrefix(text(n.Fun), "rand.New") && strings.Contains(text(n), "time.Now()")
		case *ast.SelectorExpr:
			name := text(n)
			found = mathRand && text(n.X) == "rand" && !strings.HasPrefix(name, "rand.New") && !slices.Contains(randTypes, name)
		}
		if found {
			places = append(places, positions.Position(n.Pos()))
		}
		return !found
	})
	return places
}
