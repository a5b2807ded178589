package gat_test

import (
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"os"
	"regexp"
	"testing"
)

// An invalid expression would panic only on first use, perhaps at a user's site.
func TestLazyRegexpsCompile(t *testing.T) {
	t.Parallel()
	seen := 0
	eachFile(t, os.DirFS(".."), func(pkg string, _ []byte, f *ast.File) {
		for node := range ast.Preorder(f) {
			call, ok := node.(*ast.CallExpr)
			if !ok || types.ExprString(call.Fun) != "lazyregexp.New" {
				continue
			}
			seen++
			arg, err := types.Eval(token.NewFileSet(), nil, token.NoPos, types.ExprString(call.Args[0]))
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
