package gat

// CheckStruct is [Support.Check] for any struct, which stands for a later version of [Resources].
func (s Support) CheckStruct(resources any) error { return s.check(setFields(resources)) }
