package inplace

// PartOf returns the temporary name that is used while path is replaced.
func (r *Run) PartOf(path string) string { return r.partOf(path) }

// PutEach writes the results as Put does, and calls after for each. It omits the later steps of Put.
func (r *Run) PutEach(after func(path string)) error {
	p, err := newPutter(r, func(Line) {})
	if err != nil {
		return err
	}
	list, err := p.prepare(nil)
	for _, f := range list {
		p.putAll([]*result{f})
		after(f.path)
	}
	return err
}
