package packages

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// zorillaDistribution is the name of Zorilla's own Python package. Only its installed modules are sent,
// because its wheel contains programs for this machine, and a registry may have a different package of
// that name.
const zorillaDistribution = "zorilla_grid"

var (
	// withoutWheel matches uv's error about a package without a usable wheel, and captures the package's
	// name.
	withoutWheel = lazyregexp.New(`([\w.-]+)==\S+ has no usable wheels`)
	separators   = lazyregexp.New(`[-_.]+`)
)

// lockEnvironment locks the packages that are installed in a virtual environment. A pure Python package
// without a wheel is repacked from its installed files, which needs no build and runs none of the
// package's code.
func (w *preparation) lockEnvironment(prefix, version string) ([]lockedPackage, error) {
	frozen, err := w.uv.run(w.ctx, w.dir, "pip", "freeze", "--python", prefix)
	if err != nil {
		return nil, err
	}
	list := externalRequirements(frozen)
	for i, line := range list {
		if nameOf(line) == zorillaDistribution || strings.Contains(line, " @ ") && !strings.Contains(line, ".whl") {
			if list[i], err = w.repack(prefix, line); err != nil {
				return nil, err
			}
		}
	}
	for {
		locked, lockErr := w.compileList(version, list)
		m := withoutWheel.FindStringSubmatch(fmt.Sprint(lockErr))
		i := slices.IndexFunc(list, func(line string) bool { return m != nil && nameOf(line) == nameOf(m[1]) })
		if i < 0 {
			return locked, lockErr
		}
		before := list[i]
		if list[i], err = w.repack(prefix, before); err != nil {
			return nil, err
		} else if list[i] == before {
			return nil, lockErr
		}
	}
}

// nameOf returns the package name in a requirement, normalized as in the file names of wheels.
func nameOf(requirement string) string {
	name := requirement[:strings.IndexAny(requirement+" ", "= ")]
	return strings.ToLower(separators.ReplaceAllString(name, "_"))
}

// distInfos lists the directories that describe the packages of a virtual environment.
func distInfos(prefix string) []string {
	found, _ := filepath.Glob(filepath.Join(prefix, "lib", "python3*", "site-packages", "*.dist-info"))
	onWindows, _ := filepath.Glob(filepath.Join(prefix, "Lib", "site-packages", "*.dist-info"))
	return append(found, onWindows...)
}

// repack builds a wheel from an installed package, and returns a requirement that names the wheel. If the
// package is not pure Python, it returns the requirement unchanged.
func (w *preparation) repack(prefix, requirement string) (string, error) {
	name := nameOf(requirement)
	for _, info := range distInfos(prefix) {
		installed, version, _ := strings.Cut(strings.TrimSuffix(filepath.Base(info), ".dist-info"), "-")
		if nameOf(installed) != name {
			continue
		}
		if tags, _ := readSmall(filepath.Join(info, "WHEEL")); name != zorillaDistribution && !bytes.Contains(tags, []byte("-none-any")) {
			break
		}
		files, err := installedFiles(prefix, info, name != zorillaDistribution)
		if err != nil {
			return "", fmt.Errorf("read the installed files of %s: %w", installed, err)
		}
		file, data, err := packWheel(installed+"-"+version, files)
		if err != nil {
			return "", err
		}
		file = filepath.Join(w.dir, file)
		return name + " @ " + (&url.URL{Scheme: "file", Path: path.Join("/", filepath.ToSlash(file))}).String(), os.WriteFile(file, data, 0o600)
	}
	return requirement, nil
}

// installedFiles returns the contents of an installed package's files, keyed by their names in a wheel. It
// omits the files that installers generate.
func installedFiles(prefix, info string, withScripts bool) (map[string]string, error) {
	record, err := readSmall(filepath.Join(info, "RECORD"))
	if err != nil {
		return nil, err
	}
	rows, err := csv.NewReader(bytes.NewReader(record)).ReadAll()
	if err != nil {
		return nil, err
	}
	entries, _ := readSmall(filepath.Join(info, "entry_points.txt")) // most packages have no such file
	entryPoints := strings.ReplaceAll(string(entries), " ", "")
	dataDir := strings.TrimSuffix(filepath.Base(info), ".dist-info") + ".data/"
	files := make(map[string]string)
	for _, row := range rows {
		name, base, file := row[0], path.Base(row[0]), absolute(filepath.Dir(info), row[0])
		inPrefix, _ := filepath.Rel(prefix, file)
		script := filepath.Dir(inPrefix) == "bin" || filepath.Dir(inPrefix) == "Scripts"
		switch {
		case !filepath.IsLocal(inPrefix), path.Base(path.Dir(name)) == "__pycache__",
			filepath.Dir(file) == info && slices.Contains([]string{"RECORD", "INSTALLER", "REQUESTED", "direct_url.json", "uv_cache.json", "uv_build.json"}, base),
			script && (!withScripts || strings.Contains(entryPoints, "\n"+strings.TrimSuffix(base, ".exe")+"=")):
			continue
		case script:
			name = dataDir + "scripts/" + base
		case !filepath.IsLocal(name):
			name = dataDir + "data/" + filepath.ToSlash(inPrefix)
		}
		data, err := readExact(file)
		if err != nil {
			return nil, err
		}
		files[name] = string(data)
		if first, rest, _ := strings.Cut(files[name], "\n"); script && strings.HasPrefix(first, "#!") && strings.Contains(first, "python") {
			files[name] = "#!python\n" + rest // the installer on the host fills in its own interpreter
		}
	}
	return files, nil
}
