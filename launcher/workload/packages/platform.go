package packages

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A platform is a host's operating system and processor, as in the platform tags of wheels.
type platform struct {
	family       string // "manylinux", "musllinux", "macosx", "win" or "linux"
	major, minor int    // version of the C library, or of the operating system
	machine      string
}

// parsePlatform reads a name such as "manylinux_2_36_x86_64".
func parsePlatform(s string) (p platform, err error) {
	bad := fmt.Errorf("unknown platform %q", s)
	family, rest, ok := strings.Cut(s, "_")
	if !ok {
		return p, bad
	}
	switch family {
	case "win", "linux":
		return platform{family: family, machine: rest}, nil
	case "manylinux1":
		return platform{"manylinux", 2, 5, rest}, nil
	case "manylinux2010":
		return platform{"manylinux", 2, 12, rest}, nil
	case "manylinux2014":
		return platform{"manylinux", 2, 17, rest}, nil
	case "manylinux", "musllinux", "macosx":
		parts := strings.SplitN(rest, "_", 3)
		if len(parts) < 3 {
			return p, bad
		}
		p = platform{family: family, machine: parts[2]}
		var e1, e2 error
		p.major, e1 = strconv.Atoi(parts[0])
		p.minor, e2 = strconv.Atoi(parts[1])
		if e1 == nil && e2 == nil {
			return p, nil
		}
	}
	return p, bad
}

// linux reports whether the platform is a Linux one.
func (p platform) linux() bool { return p.family == "manylinux" || p.family == "musllinux" }

// uv returns the platform's name for uv's command line.
func (p platform) uv() string {
	switch p.family {
	case "manylinux":
		minor := 17
		for _, known := range []int{28, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40} {
			if p.minor >= known {
				minor = known
			}
		}
		return fmt.Sprintf("%s-manylinux_2_%d", p.machine, minor)
	case "musllinux":
		return p.machine + "-unknown-linux-musl"
	case "macosx":
		if p.machine == "arm64" {
			return "aarch64-apple-darwin"
		}
		return p.machine + "-apple-darwin"
	}
	if p.machine == "arm64" {
		return "aarch64-pc-windows-msvc"
	}
	return "x86_64-pc-windows-msvc"
}

// String describes the platform for the user.
func (p platform) String() string {
	switch p.family {
	case "manylinux":
		return fmt.Sprintf("Linux on %s with glibc %d.%d", p.machine, p.major, p.minor)
	case "musllinux":
		return "Linux on " + p.machine + " with musl"
	case "macosx":
		return "macOS on " + p.machine
	}
	return "Windows on " + p.machine
}

// compatibility returns a score for how well code built for the platform made fits p. Higher is better, and 0
// means that it does not run.
func (p platform) compatibility(made platform) int {
	machine := made.machine == p.machine
	switch {
	case made.family == "linux" && p.linux():
		return btoi(machine)
	case p.family == "win":
		return btoi(made.family == "win" && (machine || made.machine == "32" && p.machine == "amd64"))
	case p.family == "macosx":
		machine = machine || made.machine == "universal2" || made.machine == "universal" && p.machine == "x86_64"
	}
	if made.family != p.family || !machine || made.major > p.major || made.major == p.major && made.minor > p.minor {
		return 0
	}
	return 2 + 100*made.major + made.minor
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// fit returns a score for how well the wheel with the given file name fits a platform and CPython 3.minor.
// Higher is better, and 0 means that it does not fit.
func fit(wheel string, p platform, minor int) int {
	parts := strings.Split(strings.TrimSuffix(wheel, ".whl"), "-")
	if len(parts) < 5 || !strings.HasSuffix(wheel, ".whl") {
		return 0
	}
	tags := parts[len(parts)-3:]
	interpreter := 0
	for _, abi := range strings.Split(tags[1], ".") {
		for _, py := range strings.Split(tags[0], ".") {
			interpreter = max(interpreter, fitPython(py, abi, minor))
		}
	}
	system := 0
	for _, tag := range strings.Split(tags[2], ".") {
		if tag == "any" {
			system = max(system, 1)
		} else if made, err := parsePlatform(tag); err == nil {
			if n := p.compatibility(made); n > 0 {
				system = max(system, 1+n)
			}
		}
	}
	if interpreter == 0 || system == 0 {
		return 0
	}
	return interpreter*1_000_000 + system
}

// fitPython returns a score for how well a wheel's interpreter and ABI tags fit CPython 3.minor.
func fitPython(py, abi string, minor int) int {
	own := fmt.Sprintf("cp3%d", minor)
	version, isC := strings.CutPrefix(py, "cp3")
	if !isC {
		var ok bool
		if version, ok = strings.CutPrefix(py, "py3"); !ok {
			return 0
		}
	}
	least := 0
	if version != "" {
		var err error
		if least, err = strconv.Atoi(version); err != nil || least > minor {
			return 0
		}
	}
	switch {
	case abi == own && py == own, abi == own+"m" && py == own:
		return 1000
	case abi == "abi3" && isC:
		return 500 + least
	case abi == "none" && (!isC || least == minor):
		return 100 + least
	}
	return 0
}

// best returns the wheel that fits best, and reports whether it fits at all.
func best(wheels []artefact, p platform, minor int) (artefact, bool) {
	if len(wheels) == 0 {
		return artefact{}, false
	}
	w := slices.MaxFunc(wheels, func(a, b artefact) int {
		return cmp.Compare(fit(a.fileName(), p, minor), fit(b.fileName(), p, minor))
	})
	return w, fit(w.fileName(), p, minor) > 0
}

// conda returns conda's name for the platform.
func (p platform) conda() string {
	system := map[string]string{"manylinux": "linux", "musllinux": "linux", "macosx": "osx", "win": "win"}[p.family]
	if p.machine == "x86_64" || p.machine == "amd64" {
		return system + "-64"
	}
	return system + "-" + p.machine
}
