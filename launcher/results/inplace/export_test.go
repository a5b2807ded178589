package inplace

// PartOf returns the temporary name that is used while path is replaced.
func (r *Run) PartOf(path string) string { return r.partOf(path) }

// AfterPut makes Put call f after each file.
func (r *Run) AfterPut(f func(path string)) { r.afterPut = f }
