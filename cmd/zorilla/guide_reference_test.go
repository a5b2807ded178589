package main

import (
	"fmt"
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/help"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// generatedMarker separates the introduction of a reference page from its generated part.
const generatedMarker = "<!-- The rest of this page is generated. See docs.go. -->\n"

// TestGuideReference checks that the generated parts of the reference pages are up to date.
func TestGuideReference(t *testing.T) {
	app := newApp(os.Stdout, os.Stderr)
	for path, generated := range map[string]string{
		"docs/commands.md":   withoutRepeatedFlags(commandReference("zorilla", app.Commands), app.Command("run")),
		"docs/sites-file.md": keyReference(),
		"docs/isolation.md":  isolationReference(),
		"docs/events.md":     eventReference(t),
	} {
		page, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		introduction, _, _ := strings.Cut(string(page), generatedMarker)
		want := introduction + generatedMarker + generated
		if golden.Rewrite() {
			if err := os.WriteFile(path, []byte(want), 0o666); err != nil {
				t.Fatal(err)
			}
		} else if diff := cmp.Diff(want, string(page)); diff != "" {
			t.Errorf("%s is out of date; ZORILLA_REWRITE=1 updates it (-want +got):\n%s", path, diff)
		}
	}
}

func commandReference(parent string, commands []*cli.Command) string {
	var b strings.Builder
	for _, c := range commands {
		name := parent + " " + c.Name
		switch {
		case c.Hidden:
		case len(c.Commands) > 0:
			b.WriteString(commandReference(name, c.Commands))
		default:
			fmt.Fprintf(&b, "\n## %s\n\n```text\n%s```\n", name, help.Of(name, c, 80))
		}
	}
	return b.String()
}

// withoutRepeatedFlags replaces the later copies of each group of run's flags with a pointer to the first.
func withoutRepeatedFlags(page string, run *cli.Command) string {
	for group := range strings.SplitAfterSeq(help.Of("zorilla run", run, 80), "\n\n") {
		title, flags, _ := strings.Cut(group, "\n")
		if strings.HasPrefix(flags, "   --") {
			before, after, _ := strings.Cut(page, group)
			page = before + group + strings.ReplaceAll(after, group, title+" as for zorilla run\n\n")
		}
	}
	return page
}

func keyReference() string {
	var b strings.Builder
	for _, k := range sites.Keys() {
		fmt.Fprintf(&b, "\n## %s\n\n%s\n\n", k.Name, k.Doc)
		if len(k.Choices) > 0 {
			fmt.Fprintf(&b, "- Values: `%s`\n", strings.Join(k.Choices, "`, `"))
		}
		fmt.Fprintf(&b, "- Example: `%s`\n- Default: %s\n- Sites: %s\n", k.ExampleTOML(), k.Default, k.For)
	}
	return b.String()
}

// An eventPage describes the JSON form of events, using the doc comments of package record.
type eventPage struct {
	strings.Builder
	types map[string]*doc.Type
}

// packageDoc returns the declarations and comments of the package in a directory.
func packageDoc(t *testing.T, dir string) *doc.Package {
	t.Helper()
	fset := token.NewFileSet()
	var files []*ast.File
	paths, _ := filepath.Glob(dir + "/*.go")
	for _, path := range paths {
		f, err := parser.ParseFile(fset, path, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	pkg, err := doc.NewFromFiles(fset, files, filepath.Base(dir), doc.AllDecls|doc.PreserveAST)
	if err != nil {
		t.Fatal(err)
	}
	return pkg
}

func eventReference(t *testing.T) string {
	t.Helper()
	pkg := packageDoc(t, "../../launcher/record")
	p := eventPage{types: make(map[string]*doc.Type)}
	for _, typ := range pkg.Types {
		p.types[typ.Name] = typ
	}
	for _, typ := range packageDoc(t, "../../launcher/workload/tasks").Types { // an event embeds tasks.Usage
		p.types["tasks."+typ.Name] = typ
	}
	events := slices.DeleteFunc(pkg.Types, func(typ *doc.Type) bool { return eventName(typ) == "" })
	slices.SortFunc(events, func(a, b *doc.Type) int { return strings.Compare(eventName(a), eventName(b)) })
	for _, typ := range events {
		summary := strings.Replace(pkg.Synopsis(typ.Doc), typ.Name, "This event", 1)
		fmt.Fprintf(&p, "\n## %s\n\n%s\n\n| field | meaning |\n|---|---|\n", eventName(typ), summary)
		if eventName(typ) == "output" {
			typ = p.types["outputJSON"]
		}
		p.writeFields("", typ)
	}
	return p.String()
}

// eventName returns the result of a type's EventType method, or "" if it has none.
func eventName(typ *doc.Type) string {
	for _, m := range typ.Methods {
		if m.Name == "EventType" {
			name, _ := strconv.Unquote(types.ExprString(m.Decl.Body.List[0].(*ast.ReturnStmt).Results[0]))
			return name
		}
	}
	return ""
}

// writeFields writes a row for each field of a struct, and for the fields of nested structs.
func (p *eventPage) writeFields(prefix string, typ *doc.Type) {
	s, ok := typ.Decl.Specs[0].(*ast.TypeSpec).Type.(*ast.StructType)
	if !ok {
		return
	}
	jsonNames := make(map[string]string)
	for _, f := range s.Fields.List {
		if f.Names == nil {
			continue
		}
		tag := reflect.StructTag(strings.Trim(f.Tag.Value, "`"))
		jsonNames[f.Names[0].Name], _, _ = strings.Cut(tag.Get("json"), ",")
	}
	for _, f := range s.Fields.List {
		if f.Names == nil { // JSON has the fields of an embedded struct at the same level
			p.writeFields(prefix, p.types[types.ExprString(f.Type)])
			continue
		}
		name := prefix + jsonNames[f.Names[0].Name]
		comment := f.Comment
		if comment == nil {
			comment = f.Doc
		}
		// Comments use the Go names of other fields.
		meaning := regexp.MustCompile(`\b[A-Z]\w*`).ReplaceAllStringFunc(comment.Text(), func(word string) string {
			if jsonName, ok := jsonNames[word]; ok {
				return "`" + jsonName + "`"
			}
			return word
		})
		goType := types.ExprString(f.Type)
		nested := p.types[strings.TrimLeft(goType, "[]*")]
		fmt.Fprintf(p, "| `%s` | %s%s |\n", name, strings.Join(strings.Fields(meaning), " "), constants(nested))
		if strings.HasPrefix(goType, "[]") {
			name += "[]"
		}
		if nested != nil {
			p.writeFields(name+".", nested)
		}
	}
}

// constants lists the string constants of a type, in parentheses. It returns "" if there are none.
func constants(typ *doc.Type) string {
	if typ == nil {
		return ""
	}
	var values []string
	for _, group := range typ.Consts {
		for _, spec := range group.Decl.Specs {
			value, _ := strconv.Unquote(types.ExprString(spec.(*ast.ValueSpec).Values[0]))
			values = append(values, "`"+value+"`")
		}
	}
	if values == nil {
		return ""
	}
	return " (" + strings.Join(values, ", ") + ")"
}
