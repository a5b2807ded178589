package main

import (
	"context"
	"debug/buildinfo"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
)

// licensesIntroduction refers to x/sys, because some installations of Go lack Go's own licence file.
const licensesIntroduction = `Zorilla's programs contain code from the Go modules below, without changes.
The command "go mod download MODULE@VERSION" downloads the source code of a module.

They also contain Go's runtime and standard library. The files LICENSE and PATENTS
of golang.org/x/sys, below, apply to those too.
`

// licenseFiles returns Zorilla's licence, and one file with the licences of all modules that the programs contain.
func licenseFiles(ctx context.Context, programs []string) ([]file, error) {
	var modules []string
	for _, program := range programs {
		info, err := buildinfo.ReadFile(program)
		if err != nil {
			return nil, err
		}
		for _, m := range info.Deps {
			modules = append(modules, m.Path)
		}
	}
	slices.Sort(modules)

	list := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Path}}@{{.Version}} {{.Dir}}")
	list.Args = append(list.Args, slices.Compact(modules)...)
	list.Env = goEnv(thisPlatform)
	list.Stderr = os.Stderr
	lines, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list the dependencies: %w", err)
	}

	text := []byte(licensesIntroduction)
	for line := range strings.Lines(string(lines)) {
		module, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		notices, err := noticesOf(module, os.DirFS(dir))
		if err != nil {
			return nil, err
		}
		text = append(text, notices...)
	}

	own, err := readFiles(0o644, "LICENSE")
	return append(own, file{"THIRD-PARTY-LICENSES", 0o644, text}), err
}

// noticesOf returns the legal notices in all directories of a module, each under a heading. It returns an error if
// there are none.
func noticesOf(module string, source fs.FS) (text []byte, err error) {
	err = fs.WalkDir(source, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !isNotice(d.Name()) {
			return err
		}
		data, err := fs.ReadFile(source, name)
		text = fmt.Appendf(text, "\n==== %s: %s ====\n\n%s", module, name, data)
		return err
	})

	if err == nil && len(text) == 0 {
		err = fs.ErrNotExist
	}
	if err != nil {
		return nil, fmt.Errorf("read the licence of %s: %w", module, err)
	}
	return text, nil
}

// isNotice reports whether a file has the name of a legal notice, such as LICENSE-MIT or NOTICE.txt.
func isNotice(name string) bool {
	startsWith := func(prefix string) bool { return strings.HasPrefix(strings.ToUpper(name), prefix) }
	return path.Ext(name) != ".go" && slices.ContainsFunc([]string{"LICENSE", "LICENCE", "COPYING", "NOTICE", "PATENTS"}, startsWith)
}
