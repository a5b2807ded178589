package packages

import (
	"archive/zip"
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLocalPackage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ toml, dir, want string }{
		"uv init":                  {"[project]\nname = 'a-b'\nversion = '1.2'\n[project.scripts]\nrun = 'a_b:main'\n[build-system]\nbuild-backend = 'uv_build'", "src/a_b", "a_b 'src'"},
		"not a package":            {"[project]\nname = 'a'\n", "src", ""},
		"tool.uv.package is true":  {"[project]\nname = 'a'\n[tool.uv]\npackage = true", "a", "a '.'"},
		"tool.uv.package is false": {"[project]\nname = 'a'\n[build-system]\nbuild-backend = 'hatchling.build'\n[tool.uv]\npackage = false", "a", ""},
		"setuptools":               {"[project]\nname = 'a'\ndynamic = ['version']\n[build-system]\nbuild-backend = 'setuptools.build_meta'\n[tool.setuptools.packages.find]\nwhere = ['lib']", "lib", "a 'lib'"},
		"compiled backend":         {"[project]\nname = 'a'\n[build-system]\nbuild-backend = 'maturin'", "src", "error"},
		"broken":                   {"[project\n", "src", "error"},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			if err := os.MkdirAll(filepath.Join(root, "part", c.dir), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(root, "part", "pyproject.toml"), []byte(c.toml), 0o600); err != nil {
				t.Fatal(err)
			}
			own, err := localPackageOf(root, filepath.Join(root, "part"), "")
			if (err != nil) != (c.want == "error") {
				t.Fatal(err)
			}
			if own == nil {
				if c.want != "" && c.want != "error" {
					t.Error("ownPackageOf found no package")
				}
				return
			}
			file, data, err := own.wheel()
			if err != nil {
				t.Fatal(err)
			}
			module, path, _ := strings.Cut(c.want, " ")
			if !strings.HasPrefix(file, module+"-") || !strings.HasSuffix(file, "-py3-none-any.whl") {
				t.Errorf("unexpected wheel name %s", file)
			}
			z, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
			if err != nil {
				t.Fatal(err)
			}
			f, err := z.Open(module + ".pth")
			if err != nil {
				t.Fatal(err)
			}
			text, _ := io.ReadAll(f)
			if want := "'" + filepath.ToSlash(filepath.Join("part", strings.Trim(path, "'"))) + "'"; !strings.Contains(string(text), want) {
				t.Errorf("the .pth file does not contain %s:\n%s", want, text)
			}
		})
	}
}
