package pytool

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/python"
)

// selection returns those arguments of "install" that choose packages, and that "export" accepts too. The flags in
// valued take a value.
func selection(args []string, switches, valued string) (flags []string) {
	for i, word := range args {
		flag, value := splitFlag(word)
		if flag == word && i+1 < len(args) {
			value = args[i+1]
		}

		switch {
		case slices.Contains(strings.Fields(switches), word):
			flags = append(flags, word)
		case slices.Contains(strings.Fields(valued), flag):
			flags = append(flags, flag, value)
		}
	}
	return flags
}

// exportPoetry returns the export of a poetry.lock for the arguments of "poetry install".
func exportPoetry(manifest []byte, args []string) *python.Export {
	flags := selection(args, "--all-groups --all-extras", "--with --without --only -E --extras")

	// Unlike "install", "export" selects only the main group by default.
	if !slices.Contains(flags, "--only") && !slices.Contains(flags, "--all-groups") {
		groups := make(map[string]any)
		maps.Copy(groups, tableOf(manifest, "dependency-groups"))
		maps.Copy(groups, tableOf(manifest, "tool.poetry.group"))
		if tableOf(manifest, "tool.poetry.dev-dependencies") != nil {
			groups["dev"] = nil
		}
		for _, name := range slices.Sorted(maps.Keys(groups)) {
			if settings, _ := groups[name].(map[string]any); settings["optional"] != true {
				flags = append(flags, "--with="+name)
			}
		}
	}

	e := &python.Export{
		Args:     append([]string{"export", "--no-interaction", "--without-hashes", "--with-credentials"}, flags...),
		Probe:    []string{"help", "export"},
		Packages: []string{"poetry", "poetry-plugin-export"},
	}
	if settings := tableOf(manifest, "tool.poetry"); settings["package-mode"] != false && !slices.Contains(args, "--no-root") {
		e.Own, _ = cmp.Or(tableOf(manifest, "project")["name"], settings["name"]).(string)
	}
	return e
}

// exportPDM returns the export of a pdm.lock for the arguments of "pdm install" or "pdm sync".
func exportPDM(manifest []byte, args []string) *python.Export {
	flags := selection(args, "-d --dev --prod --production --no-default", "-G --group --with --without")
	e := &python.Export{
		Args:     append([]string{"export", "--no-hashes", "--no-extras"}, flags...),
		Env:      []string{"PDM_USE_VENV=false", "PDM_CHECK_UPDATE=false"},
		Packages: []string{"pdm"},
		InCopy:   true, // PDM records its choice of an interpreter in the project
	}
	if tableOf(manifest, "tool.pdm")["distribution"] != false && !slices.Contains(args, "--no-self") {
		e.Own, _ = tableOf(manifest, "project")["name"].(string)
	}
	return e
}

// exportPipenv returns the export of a Pipfile.lock for the arguments of "pipenv install" or "pipenv sync".
func exportPipenv(_ []byte, args []string) *python.Export {
	flags := selection(args, "-d --dev", "--categories")
	if i := slices.Index(flags, "-d"); i >= 0 {
		flags[i] = "--dev"
	}
	return &python.Export{Args: append([]string{"requirements"}, flags...), Verify: []string{"verify"}, Packages: []string{"pipenv"}}
}
