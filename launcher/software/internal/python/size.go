package python

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

// usualPackageBytes is a guess at the installed size of a package that is not one of the largePackages.
const usualPackageBytes = 3 << 20

var (
	// largePackages matches common packages that take several hundred megabytes or more, with their dependencies.
	largePackages = lazyregexp.New(`(?im)(?:^|["'])(?:(?:py)?torch|tensorflow|jax|nvidia|cupy|cudf|cuml|triton|vllm|lightning|` +
		`sentence[-_]transformers|ultralytics|xgboost|catboost|paddlepaddle|mxnet|pyspark|pyside6|vtk|mkl)(?:vision|audio|lib)?\b`)

	lockedPackage = lazyregexp.New(`(?m)^\[\[packages?\]\]`)
	listedPackage = lazyregexp.New(`(?m)^\w`)
)

// GuessSize implements [source.Guesser]. It judges by the names and the number of the packages.
func (s *packageSource) GuessSize() (bytes int64) {
	texts := slices.Clone(s.o.uv.With)
	if s.kind == scriptList {
		metadata, _ := s.text() // Identify has reported any error
		texts = append(texts, string(metadata))
	}
	lists, _ := s.references()
	for _, path := range lists {
		text, _ := s.o.ReadText(path) // likewise
		texts = append(texts, string(text))
	}

	all := strings.Join(texts, "\n")
	if largePackages.MatchString(all) {
		return source.LargeBytes
	}

	count := len(lockedPackage.FindAllStringSubmatch(all, -1))
	if count == 0 {
		count = len(listedPackage.FindAllStringSubmatch(all, -1))
	}
	return int64(count) * usualPackageBytes
}

var _ source.Guesser = (*packageSource)(nil)
