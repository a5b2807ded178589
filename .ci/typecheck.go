// Typecheck type-checks this module's packages without compiling them. It takes the arguments
// of go list. In other modules it checks only the declarations. With GOOS set, it checks the
// files for another operating system in seconds, whereas compiling them takes minutes.
package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

var (
	positions = token.NewFileSet()
	checked   = map[string]*types.Package{"unsafe": types.Unsafe}
)

// listed is a package as go list describes it.
type listed struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string
	Module          struct{ Main bool }
}

func main() {
	log.SetFlags(0)
	list := exec.Command("go", append([]string{"list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Module"}, os.Args[1:]...)...)
	list.Env = append(os.Environ(), "CGO_ENABLED=0")
	list.Stderr = os.Stderr
	text, err := list.Output()
	for d := json.NewDecoder(bytes.NewReader(text)); err == nil && d.More(); {
		var p listed
		if err = d.Decode(&p); err == nil && checked[p.ImportPath] == nil && !strings.HasSuffix(p.ImportPath, ".test") {
			checked[p.ImportPath], err = p.check()
		}
	}
	if err != nil {
		log.Fatal(err)
	}
}

// Import returns a package that l imports. That package is already checked, because go list
// prints dependencies first.
func (l listed) Import(path string) (*types.Package, error) {
	return checked[cmp.Or(l.ImportMap[path], path)], nil
}

func (l listed) check() (*types.Package, error) {
	var files []*ast.File
	for _, name := range l.GoFiles {
		f, err := parser.ParseFile(positions, filepath.Join(l.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	config := types.Config{Importer: l, IgnoreFuncBodies: !l.Module.Main}
	return config.Check(l.ImportPath, positions, files, nil)
}
