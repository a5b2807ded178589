package launcher

import (
	_ "embed"
	"go/ast"
	"go/parser"
	"go/token"
	"reflect"
	"regexp"
	"testing"
)

//go:embed types.go
var typesSource string

// go doc shows no fields for an alias, so the comments of Config and Spec list them. Each must exist, with the
// type that its row states.
func TestDocumentedFieldsExist(t *testing.T) {
	comments := typeComments(t, typesSource)
	row := regexp.MustCompile(`(?m)^\t(\S+) +(\S+)`)
	qualifier := regexp.MustCompile(`\w+\.`) // a row may use this package's alias for a type

	for _, typ := range []reflect.Type{reflect.TypeFor[Config](), reflect.TypeFor[Spec]()} {
		rows := row.FindAllStringSubmatch(comments[typ.Name()], -1)
		if len(rows) == 0 {
			t.Errorf("the comment of %s lists no fields", typ.Name())
		}
		for _, r := range rows {
			field, ok := typ.FieldByName(r[1])
			if !ok {
				t.Errorf("the comment of %s lists the field %s, which does not exist", typ.Name(), r[1])
				continue
			}
			actual := field.Type.String()
			if r[2] != actual && r[2] != qualifier.ReplaceAllString(actual, "") {
				t.Errorf("%s.%s has the type %s, but the comment says %s", typ.Name(), field.Name, actual, r[2])
			}
		}
	}
}

// typeComments returns the comments of a file's type declarations, by the first name that each declares.
func typeComments(t *testing.T, source string) map[string]string {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}

	comments := make(map[string]string)
	for _, decl := range file.Decls {
		if d, ok := decl.(*ast.GenDecl); ok && d.Tok == token.TYPE {
			comments[d.Specs[0].(*ast.TypeSpec).Name.Name] = d.Doc.Text()
		}
	}
	return comments
}
