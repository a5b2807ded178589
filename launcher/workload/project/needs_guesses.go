package project

import "strings"

// Limits of the guesses that include the content of directories, all together. They only make the mount at the project's
// path possible, which is not worth a long copy.
const (
	maxGuessedTreeBytes = 32 << 20
	maxGuessedTreeFiles = 1000
)

// guessNeeds returns the needs for the paths that the program may read. One that cannot be sent completely is dropped,
// so only a file with credentials stops a run. Total is the size of the other needs.
func (f *needFinder) guessNeeds(total amount) (needs []need) {
	var trees amount
	for _, input := range f.options.Read.Guesses {
		if !in(f.loc.Root, input.Pattern) || in(input.Pattern, f.loc.start) {
			continue
		}
		n := need{path: input.Pattern, source: input.Source, isGuess: true}
		f.match(&n, "", strings.Split(slashed(f.loc.Root, n.path), "/"), !input.IsTree)

		newTrees := trees
		if input.IsTree {
			newTrees = trees.plus(n.size)
		}
		fitsTrees := newTrees.bytes <= maxGuessedTreeBytes && newTrees.files <= maxGuessedTreeFiles
		fits := fitsTrees && !total.plus(n.size).exceedsLimits()
		isSendable := n.problem == noProblem && len(n.links) == 0 && fits
		if n.isEmpty() || !isSendable {
			for _, at := range n.taken { // another guess that matches them must get them, or be dropped for the same reason
				delete(f.taken, at)
			}
			continue
		}

		trees = newTrees
		total = total.plus(n.size)
		needs = append(needs, n)
	}
	return needs
}
