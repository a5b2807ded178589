package inplace

// PartOf returns the temporary name that is used while path is replaced.
func (r *Run) PartOf(path string) string { return r.partOf(path) }
