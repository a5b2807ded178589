package project_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

func TestSecrets(t *testing.T) {
	skip.UnlessUnix(t, "Windows resolves .. before links")
	top := tree(t, "home/p", "home/p/a", "home/p/upper/.ENV", "home/p/.env.example", "home/p/settings/real", "home/p/repo/.git/config",
		"home/p/repo/.git/annex/objects/x", "home/p/deep/down/.netrc", "home/p/code.go=// -----BEGIN PRIVATE KEY-----",
		"home/.aws/credentials", "home/.aws/sub/", "home/.m2/a.jar", "home/.cache/set/a", "home/.cache/set/.env", "home/.cache/token",
		"home/.typed/a", "home/.input/a", "home/.match/a", "keys/deploy=-----BEGIN RSA PRIVATE KEY-----", "state/runs/key", "data/a")
	symlinks(t, ".env -> settings/real", "down -> ../.aws/sub", "annexed -> repo/.git/annex/objects/x", "key.jar -> ../../keys/deploy",
		"../.input/out -> ../.aws/credentials", "../.match/out -> ../.aws/credentials", "../../alias -> home")
	path := func(name string) string { return filepath.Join(top, name) }

	s := project.NewSecrets(".", []string{path("state/runs")}, []string{path("home/.input")})
	s.Type(path("home/.typed"))
	for _, dir := range []string{"home/.cache/set", "home/.aws", "home/.match"} {
		s.TypeDir(path(dir))
	}
	s.TypeMatch(path("home/.match/a"))
	s.TypeMatch(path("home/.match/out"))

	for name, want := range map[string]bool{
		"a":            false,
		".env.example": false,
		"code.go":      false,
		"repo":         false,
		"annexed":      false,
		"../../data":   false,
		"../.m2/a.jar": false,
		"new/file":     false,

		"upper/.ENV":          true,
		".env":                true,
		"repo/.git/config":    true,
		"deep":                true,
		"key.jar":             true,
		"..":                  true,
		"../.new":             true,
		"down/../credentials": true,
		"../../alias/.aws":    true,
		"../../keys":          true,
		"../../state":         true,
		"../../STATE/runs/x":  true,

		"../.typed/a":         false,
		"../.input/a":         false,
		"../.input/out":       true,
		"../.match/a":         false,
		"../.match/out":       true,
		"../.cache/set/a":     false,
		"../.cache/set":       true,
		"../.cache/set/.env":  true,
		"../.cache/token":     true,
		"../.aws/credentials": true,
	} {
		err := s.Check(filepath.FromSlash(name))
		if _, got := errors.AsType[*project.SecretError](err); got != want {
			t.Errorf("Check(%s) = %v, want a secret: %v", name, err, want)
		}
	}
}

// The description stays short, even if the files are in many directories of the home directory.
func TestDescribeManyFiles(t *testing.T) {
	top := tree(t, "home/p", "home/p/a")
	var files []string
	for i := range 4000 {
		files = append(files, filepath.Join(top, "home", fmt.Sprint("sample", i/2), fmt.Sprint(i, ".fq")))
	}
	files = append(files, filepath.Join(top, "far", "diary"))

	got := project.DescribeFiles(filepath.Join(top, "home", "p"), files)
	if len(got) > 500 || !strings.Contains(got, "diary") {
		t.Errorf("DescribeFiles() = %.600q, want a short text that names the file diary", got)
	}
}
