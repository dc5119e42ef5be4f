package deps

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"testing"
)

// `make lint` runs this test, too.
func TestOneStatementDoesOneThing(t *testing.T) {
	for path, text := range filesEndingIn(t, ".go") {
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, path, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if ast.IsGenerated(file) {
			continue
		}
		for node := range ast.Preorder(file) {
			if remedy := remedyForDense(node); remedy != "" {
				t.Errorf("%s: %s", positions.Position(node.Pos()), remedy)
			}
		}
	}
}

func TestDenseStatementsAreRecognised(t *testing.T) {
	for statement, want := range map[string]bool{
		"if v.remove(); v.copied {}": true, "if a = f(); b {}": true, "if a := f(); b.a {}": true, "if n++; m > 0 {}": true,
		"switch f(); {}": true, "a, b, c = 1, 2, 3": true, "var a, b, c = 1, 2, 3": true, "_ = a || b && c": true, "_ = a && b || c": true,
		"if a, err = f(); err != nil {}": false, "if p.n++; p.n > 0 {}": false, "a, b = b, a": false, "a, b, c := f()": false,
		"_ = a || (b && c)": false, "switch a := f(); {}": false,
	} {
		function, err := parser.ParseExpr("func() { " + statement + " }")
		if err != nil {
			t.Fatal(err)
		}
		nodes := slices.Collect(ast.Preorder(function))
		if got := slices.ContainsFunc(nodes, func(n ast.Node) bool { return remedyForDense(n) != "" }); got != want {
			t.Errorf("%s is dense: %t, want %t", statement, got, want)
		}
	}
}

// remedyForDense says how to rewrite a node that does several things, or returns "".
func remedyForDense(node ast.Node) string {
	const (
		ownLine = "the statement before the semicolon has nothing to do with the condition; give it its own line"
		split   = "three or more separate assignments; write a statement for each"
	)
	switch n := node.(type) {
	case *ast.IfStmt:
		if n.Init != nil && !slices.ContainsFunc(assignedBy(n.Init), func(target ast.Expr) bool { return uses(n.Cond, target) }) {
			return ownLine
		}
	case *ast.SwitchStmt:
		if _, assigns := n.Init.(*ast.AssignStmt); n.Init != nil && !assigns {
			return ownLine
		}
	case *ast.AssignStmt:
		if len(n.Rhs) >= 3 {
			return split
		}
	case *ast.ValueSpec:
		if len(n.Values) >= 3 {
			return split
		}
	case *ast.BinaryExpr:
		if n.Op == token.LOR && (isAnd(n.X) || isAnd(n.Y)) {
			return "&& inside ||; put it in brackets"
		}
	}
	return ""
}

func isAnd(e ast.Expr) bool {
	binary, ok := e.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}

func assignedBy(statement ast.Stmt) []ast.Expr {
	switch s := statement.(type) {
	case *ast.AssignStmt:
		return s.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{s.X}
	}
	return nil
}

// uses reports whether part occurs in whole, and not only as the name of a field.
func uses(whole, part ast.Expr) bool {
	want := types.ExprString(part)
	fields := map[ast.Node]bool{}
	for node := range ast.Preorder(whole) {
		if selector, ok := node.(*ast.SelectorExpr); ok {
			fields[selector.Sel] = true
		}
		if e, ok := node.(ast.Expr); ok && !fields[node] && types.ExprString(e) == want {
			return true
		}
	}
	return false
}
