package tree

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxSteps limits the path elements that [Follow] examines for one link, because the links may come from a site.
const maxSteps = 1024

// Follow resolves a slash-separated path in a tree, and returns the path without links at which it ends, which need not
// exist. Passed lists the links on the way. The function target returns the text of a link, and "" for any other path.
// Follow reports false if the path leaves the tree, or leads in a circle.
func Follow(name string, target func(name string) string) (end string, passed []string, ok bool) {
	rest := strings.Split(name, "/")
	for steps := 0; len(rest) > 0; steps++ {
		elem := rest[0]
		rest = rest[1:]
		leavesTree := elem == ".." && end == ""
		isTooLong := steps > maxSteps || len(passed) > maxLinkDepth || len(end) > wire.MaxPath
		if leavesTree || isTooLong {
			return "", nil, false
		}

		switch elem {
		case "", ".": // the element leads nowhere
		case "..":
			end, _ = split(end)
		default:
			next := join(end, elem)
			text := target(next)
			if strings.HasPrefix(text, "/") {
				return "", nil, false
			}
			if text == "" {
				end = next
				continue
			}
			passed = append(passed, next)
			rest = append(strings.Split(text, "/"), rest...)
		}
	}
	return end, passed, true
}

// A Reach holds the paths that some selected links need in order to work: their targets, the contents of those, and
// the links on the way. The sender and the receiver of a file set compute it in the same way, so the receiver can check
// that it gets nothing else. The nil value holds nothing.
type Reach struct {
	passed   map[string]bool
	ends     map[string]bool
	excludes func(name string) bool
}

// A ReachQuery describes the links of a tree, for [NewReach].
type ReachQuery struct {
	Links    []string                 // the paths of the links that may be selected
	Target   func(name string) string // see [Follow]
	Selects  func(name string) bool   // reports whether a link is selected by its own path
	Excludes func(name string) bool   // reports whether an entry inside a target is unwanted; may be nil
}

// NewReach follows the selected links, and then the links inside their targets. A link to a directory that contains
// it reaches nothing, because it would otherwise select the whole tree.
func NewReach(q ReachQuery) *Reach {
	r := &Reach{passed: make(map[string]bool), ends: make(map[string]bool), excludes: q.Excludes}
	links := slices.Sorted(slices.Values(q.Links))
	queue := slices.DeleteFunc(slices.Clone(links), func(name string) bool { return !q.Selects(name) })
	followed := make(map[string]bool)

	for ; len(queue) > 0; queue = queue[1:] {
		link := queue[0]
		if followed[link] {
			continue
		}
		followed[link] = true

		end, passed, ok := Follow(link, q.Target)
		if !ok {
			continue
		}
		for _, name := range passed {
			r.passed[name] = true
		}
		containsLink := end == "" || strings.HasPrefix(link, end+"/")
		if containsLink || r.ends[end] {
			continue
		}
		r.ends[end] = true

		first, _ := slices.BinarySearch(links, end+"/")
		for _, inner := range links[first:] {
			if !strings.HasPrefix(inner, end+"/") {
				break
			}
			if r.Has(inner) {
				queue = append(queue, inner)
			}
		}
	}
	return r
}

// Has reports whether a selected link needs a path.
func (r *Reach) Has(name string) bool {
	if r == nil {
		return false
	}
	if r.passed[name] || r.ends[name] {
		return true
	}
	for dir, _ := split(name); dir != ""; dir, _ = split(dir) {
		if r.ends[dir] {
			return r.excludes == nil || !r.excludes(name)
		}
	}
	return false
}
