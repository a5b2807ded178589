package software

import (
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/images"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/java"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/libraries"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// FallbackOptions describe the command for which [FindFallbacks] creates layers.
type FallbackOptions = source.FallbackOptions

// FindFallbacks returns the layers that a host installs only if it lacks something that the command needs:
// Java, Apptainer, shared libraries or installed programs. They must come last in a job's list, because the other layers may provide
// those items. FindFallbacks reads only the headers of files, and starts no program.
func FindFallbacks(o FallbackOptions) (List, error) {
	if _, err := cache.Path(o.Cache); err != nil {
		return nil, nil // without a cache nothing can be sent, but hosts may not lack anything
	}
	var list List
	room := maxNeedsSize
	findInstalled := func(o *FallbackOptions) (source.Source, *wire.Needs) { return libraries.FindInstalled(o, room) }
	for _, find := range []func(*FallbackOptions) (source.Source, *wire.Needs){java.Find, images.FindApptainer, libraries.Find, findInstalled} {
		s, needs := find(&o)
		if s == nil {
			continue
		}
		if s, ok := s.(*libraries.Source); ok && s.Err() != nil {
			return nil, s.Err()
		}
		l, err := newFallback(s, needs, o.Cache)
		if err != nil {
			return nil, err
		}
		list = append(list, l)
		room -= needs.Size()
	}
	return list, nil
}

// maxNeedsSize is the size in bytes of all needs of a job, up to which installed programs are added. The arguments may
// take half of a [wire.Program], and its other fields need some room too.
const maxNeedsSize = wire.MaxProgram * 7 / 16

// newFallback returns the layer for a fallback whose sets are cached in the directory dir. It is prepared with only
// the environment of this process.
func newFallback(s source.Source, needs *wire.Needs, dir string) (*Layer, error) {
	l, err := newLayer(source.NewQuery(Options{Cache: dir}), s)
	if err != nil {
		return nil, err
	}
	l.Except = true
	l.Needs = needs
	return l, nil
}

// IsFallback reports whether hosts install the layer only if they lack something; see [wire.Needs]. Such a
// layer is prepared only at the request of a host.
func (l *Layer) IsFallback() bool { return l.Needs != nil }

// Fallbacks returns the layers that are fallbacks.
func (list List) Fallbacks() List {
	return slices.DeleteFunc(slices.Clone(list), func(l *Layer) bool { return !l.IsFallback() })
}

// HasFallbackFor reports whether every host gets the named program if it lacks it.
func (list List) HasFallbackFor(program string) bool {
	isJava := program == "java" || program == "javac"
	return slices.ContainsFunc(list.Fallbacks(), func(l *Layer) bool {
		isInstalled := slices.ContainsFunc(l.Needs.Installed, func(p wire.Installed) bool { return p.Name == program })
		isRuntime := isJava && l.Needs.Java > 0
		return isRuntime || isInstalled || slices.Contains(l.Needs.Apptainer, program)
	})
}

// Condition returns a sentence for a plan that says when a fallback is sent. It returns "" for a fallback that
// only checks the hosts, and for other layers.
func (l *Layer) Condition() string {
	if s, ok := l.source.(source.Fallback); ok {
		return s.Condition()
	}
	return ""
}

// QEMUFallback returns the layer that supplies QEMU to the hosts that lack it. Cache is the cache directory; empty
// means the user's default.
func QEMUFallback(cache string) (*Layer, error) {
	return newFallback(images.QEMU{}, &wire.Needs{QEMU: true}, cache)
}
