package python

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
)

// uvRun holds the package settings from the flags of "uv run" or "uvx".
type uvRun struct {
	Is        bool     // the command is "uv run" or "uvx"
	Tool      bool     // the command is uvx, which uses a separate environment
	NoProject bool     // the project's packages are not used
	Program   string   // the program that uv runs
	Python    string   // Python version, such as "3.12"
	Select    []string // flags that choose among the project's packages
	Index     []string // flags that select registries and versions
	With      []string // additional requirements, such as those of --with
	WithFiles []string // absolute paths of the files of --with-requirements
	Resolve   []string // other flags that affect the lock file
	Modes     []string // flags that say how the environment is updated, such as --frozen
	Dir       string   // the directory in which uv looks for the project; may be relative
}

// has reports whether the command has one of the flags in uvModes.
func (u uvRun) has(flag string) bool { return slices.Contains(u.Modes, flag) }

// only returns those of the given flags from uvModes that the command has.
func (u uvRun) only(flags ...string) []string {
	return slices.DeleteFunc(flags, func(flag string) bool { return !u.has(flag) })
}

// uvVariable returns the environment variable that has the effect of a flag, such as UV_NO_SYNC for --no-sync.
func uvVariable(flag string) string {
	return "UV_" + strings.ToUpper(strings.ReplaceAll(flag[len("--"):], "-", "_"))
}

// readUV returns the settings of the calls of uv in the command and its scripts, including those from environment
// variables. It returns an error if the calls use several projects.
func (finder *Finder) readUV() (uvRun, error) {
	text := sync.OnceValue(finder.Calls.Text)
	isSet := func(flag string) bool {
		name := uvVariable(flag)
		return slices.ContainsFunc([]string{"1", "true"}, func(value string) bool {
			return strings.EqualFold(finder.Getenv(name), value) || strings.Contains(text(), name+"="+value)
		})
	}

	var all uvRun
	for _, call := range finder.Calls {
		u := readUVCall(call)
		if !u.Is {
			continue
		}
		u.NoProject = u.NoProject || isSet("--no-project")
		if strings.Contains(u.Dir, "{") && !localfs.IsDir(localfs.Absolute(call.Dirs[0], u.Dir)) {
			return all, hint.Errorf(fmt.Errorf("uv's project %s differs from task to task, but all tasks get the same packages", u.Dir), oneProjectHint)
		}
		u.Dir = localfs.Absolute(call.Dirs[0], cmp.Or(u.Dir, finder.Getenv("UV_PROJECT")))

		err := finder.merge(&all, u)
		if err != nil && !call.Conditional {
			return all, err
		}
		if err != nil {
			finder.Warn(err.Error())
		}
	}
	if !all.Is {
		return all, nil
	}

	add := func(list *[]string, flags ...string) {
		for _, flag := range flags {
			if isSet(flag) && !slices.Contains(*list, flag) {
				*list = append(*list, flag)
			}
		}
	}
	add(&all.Modes, "--frozen", "--locked", "--no-sync", "--isolated", "--no-editable")
	add(&all.Select, "--no-dev", "--no-default-groups")
	all.Python = cmp.Or(all.Python, pydist.MinorVersion(finder.Getenv("UV_PYTHON")))
	return all, nil
}

const oneProjectHint = "start a separate zorilla run for each project"

// Flags of uv, grouped by purpose. The flags in uvSwitches take no value.
var (
	uvSwitches = strings.Fields("--all-extras --all-groups --no-dev --only-dev --no-default-groups --all-packages")
	uvModes    = strings.Fields("--frozen --locked --no-sync --exact --active --isolated --no-editable")
	uvResolve  = strings.Fields("-U --upgrade -P --upgrade-package --no-sources --no-index --offline --no-build-isolation -p --python")
	uvSelect   = strings.Fields("--extra --no-extra --group --no-group --only-group --package")
	uvIndex    = strings.Fields("--index --default-index -i --index-url --extra-index-url -f --find-links --index-strategy --prerelease --exclude-newer --resolution")
	uvValued   = slices.Concat(uvSelect, uvIndex, strings.Fields(`-w --with --with-requirements --with-editable --from -p --python --env-file
		--directory --project --config-file --cache-dir --color --link-mode -C --config-setting -P --upgrade-package --keyring-provider --allow-insecure-host`))
)

// readUVCall parses uv's flags in a call. It stops at the name of the program, because the later flags
// belong to the program.
func readUVCall(call command.Call) (u uvRun) {
	argv := call.Command(func(name string) bool { return name == "uv" || name == "uvx" })
	if argv == nil {
		return u
	}
	u.Tool = strings.HasPrefix(filepath.Base(argv[0]), "uvx")
	u.Is = u.Tool

	from := ""
	for words := argv[1:]; len(words) > 0; words = words[1:] {
		word := words[0]
		flag, value, joined := strings.Cut(word, "=")
		isPackageFlag := strings.HasPrefix(flag, "--") && strings.HasSuffix(flag, "-package")
		takesValue := slices.Contains(uvValued, flag) || isPackageFlag
		if !joined && len(words) > 1 && takesValue {
			value = words[1]
			words = words[1:]
		}

		if slices.Contains(uvResolve, flag) && value != "" {
			u.Resolve = append(u.Resolve, flag, value)
		} else if slices.Contains(uvResolve, flag) && !slices.Contains(uvValued, flag) {
			u.Resolve = append(u.Resolve, flag)
		}

		switch {
		case !u.Is && word == "tool":
			u.Tool = true
		case !u.Is && word == "run":
			u.Is = true
		case !strings.HasPrefix(word, "-"):
			if !u.Is {
				return uvRun{}
			}
			u.Program = word
			if u.Tool && from == "" {
				from = strings.Replace(strings.TrimSuffix(word, "@latest"), "@", "==", 1)
			}
			if u.Tool {
				u.With = append(u.With, from)
			}
			return u
		case slices.Contains(uvSwitches, flag):
			u.Select = append(u.Select, flag)
		case slices.Contains(uvModes, flag):
			u.Modes = append(u.Modes, flag)
		case value == "" && flag != "--no-project": // the value comes from a shell expansion, so it is unknown
		case slices.Contains(uvSelect, flag):
			u.Select = append(u.Select, flag+"="+value)
		case slices.Contains(uvIndex, flag):
			u.Index = append(u.Index, flag, value)
		case flag == "--with" || flag == "-w" || flag == "--with-editable":
			u.With = append(u.With, splitRequirements(value)...)
		case flag == "--with-requirements":
			u.WithFiles = append(u.WithFiles, localfs.Absolute(call.Dirs[0], value))
		case flag == "--directory" || flag == "--project":
			u.Dir = localfs.Absolute(u.Dir, value)
		case flag == "--from":
			from = value
		case flag == "--python" || flag == "-p":
			u.Python = pydist.MinorVersion(value)
		case flag == "--no-project":
			u.NoProject = true
		}
	}
	return u
}

// merge adds the settings of a later call to u. A call that runs a tool, or ignores the project, counts only if
// there is no other call. Merge returns an error if the calls use different projects, because workers get one
// environment for all calls.
func (finder *Finder) merge(u *uvRun, next uvRun) error {
	switch {
	case !u.Is || u.Tool || u.NoProject:
		*u = next
		return nil
	case next.Tool:
		return nil
	}

	first := finder.uvWorkspaceOf(u.Dir)
	second := finder.uvWorkspaceOf(next.Dir)
	if first != second && second != "" && !next.NoProject {
		err := fmt.Errorf("the command runs uv in %s and in %s, but workers get the packages of only the first", cmp.Or(first, u.Dir), second)
		return hint.Errorf(err, oneProjectHint)
	}

	u.With = slices.Compact(append(u.With, next.With...))
	u.WithFiles = slices.Compact(append(u.WithFiles, next.WithFiles...))
	for _, flag := range next.Select {
		if !slices.Contains(u.Select, flag) {
			u.Select = append(u.Select, flag)
		}
	}
	return nil
}

// uvWorkspaceOf returns the directory of the workspace or project that uv finds from dir, or "" if there is none.
func (finder *Finder) uvWorkspaceOf(dir string) string {
	file := nearestAbove(dir, "pyproject.toml")
	if file == "" {
		return ""
	}
	return filepath.Dir(cmp.Or(finder.lockFileOf(filepath.Dir(file)), file))
}

// splitRequirements splits a comma-separated list of requirements. For example, "a[x,y]>=1,<2,b" has two.
func splitRequirements(text string) (list []string) {
	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimSpace(part)
		if n := len(list) - 1; n >= 0 && (strings.IndexAny(part, "<>=!~") == 0 || strings.Count(list[n], "[") > strings.Count(list[n], "]")) {
			list[n] += "," + part
		} else {
			list = append(list, part)
		}
	}
	return list
}
