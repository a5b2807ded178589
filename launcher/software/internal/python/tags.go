package python

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
)

// uvPlatform returns the platform's name for uv's command line.
func uvPlatform(p platform.Platform) string {
	switch p.Family {
	case "manylinux":
		minor := 17
		for _, known := range []int{28, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40} {
			if p.Minor >= known {
				minor = known
			}
		}
		return fmt.Sprintf("%s-manylinux_2_%d", p.Machine, minor)
	case "musllinux":
		return p.Machine + "-unknown-linux-musl"
	case "macosx":
		if p.Machine == "arm64" {
			return "aarch64-apple-darwin"
		}
		return p.Machine + "-apple-darwin"
	}
	if p.Machine == "arm64" {
		return "aarch64-pc-windows-msvc"
	}
	return "x86_64-pc-windows-msvc"
}

// compatibility returns a score for how well code built for the platform made fits p. Higher is better, and 0
// means that it does not run.
func compatibility(p platform.Platform, made platform.Platform) int {
	machine := made.Machine == p.Machine
	switch {
	case made.Family == "linux" && p.IsLinux():
		return btoi(machine)
	case p.Family == "win":
		emulated := made.Machine == "32" && p.Machine == "amd64"
		return btoi(made.Family == "win" && (machine || emulated))
	case p.Family == "macosx":
		universal := made.Machine == "universal2" || (made.Machine == "universal" && p.Machine == "x86_64")
		machine = machine || universal
	}

	tooNew := made.Major > p.Major || (made.Major == p.Major && made.Minor > p.Minor)
	if made.Family != p.Family || !machine || tooNew {
		return 0
	}
	return 2 + 100*made.Major + made.Minor
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// fit returns a score for how well the wheel with the given file name fits a platform and CPython 3.minor.
// Higher is better, and 0 means that it does not fit.
func fit(wheel string, p platform.Platform, minor int) int {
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
		} else if made, err := platform.Parse(tag); err == nil {
			if n := compatibility(p, made); n > 0 {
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
func best(wheels []cache.File, p platform.Platform, minor int) (cache.File, bool) {
	if len(wheels) == 0 {
		return cache.File{}, false
	}
	w := slices.MaxFunc(wheels, func(a, b cache.File) int {
		return cmp.Compare(fit(a.FileName(), p, minor), fit(b.FileName(), p, minor))
	})
	return w, fit(w.FileName(), p, minor) > 0
}

// withNewestLibc returns the platform with a version of glibc that is new enough for any wheel.
func withNewestLibc(p platform.Platform) platform.Platform {
	if p.Family == "manylinux" {
		p.Minor = math.MaxInt16
	}
	return p
}

// isLocalBuild reports whether the tag or name of a wheel is that of a build for only the machine that built it.
func isLocalBuild(tag string) bool { return strings.Contains(tag, "-linux_") }
