package repocheck

import (
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"regexp"
	"testing"
)

// An invalid expression would panic only on first use, perhaps at a user's site.
func TestLazyRegexpsCompile(t *testing.T) {
	t.Parallel()
	constants := literalConstants(t)
	seen := 0
	eachFile(t, repository, func(pkg string, _ []byte, f *ast.File) {
		for node := range ast.Preorder(f) {
			call, ok := node.(*ast.CallExpr)
			if !ok || types.ExprString(call.Fun) != "lazyregexp.New" {
				continue
			}
			seen++
			arg, err := types.Eval(token.NewFileSet(), constants[pkg], token.NoPos, types.ExprString(call.Args[0]))
			if err == nil {
				_, err = regexp.Compile(constant.StringVal(arg.Value))
			}
			if err != nil {
				t.Errorf("%s: %s: %v", pkg, types.ExprString(call), err)
			}
		}
	})
	if seen == 0 {
		t.Error("no expression was found")
	}
}

// literalConstants returns, for each package, its top-level constants whose values are string literals.
func literalConstants(t *testing.T) map[string]*types.Package {
	all := make(map[string]*types.Package)
	eachFile(t, repository, func(pkg string, _ []byte, f *ast.File) {
		if all[pkg] == nil {
			all[pkg] = types.NewPackage(pkg, f.Name.Name)
		}
		for _, decl := range f.Decls {
			group, ok := decl.(*ast.GenDecl)
			if !ok || group.Tok != token.CONST {
				continue
			}
			for _, spec := range group.Specs {
				c := spec.(*ast.ValueSpec)
				for i, value := range c.Values {
					if literal, ok := value.(*ast.BasicLit); ok && literal.Kind == token.STRING {
						text := constant.MakeFromLiteral(literal.Value, token.STRING, 0)
						all[pkg].Scope().Insert(types.NewConst(token.NoPos, all[pkg], c.Names[i].Name, types.Typ[types.UntypedString], text))
					}
				}
			}
		}
	})
	return all
}
