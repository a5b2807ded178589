// Package repocheck has the tests that read the source of the whole repository. They check the direction of
// imports, the purity of cores, the stable API, and the rules of style that no linter knows.
package repocheck
