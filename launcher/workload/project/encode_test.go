package project

import (
	"reflect"
	"testing"
)

func TestEncodingHasAllFields(t *testing.T) {
	const local = 4 // not encoded: the two caches, and the two fields that Scan sets
	if got, want := len(new(Project).fields()), reflect.TypeFor[Project]().NumField()-local; got != want {
		t.Errorf("fields() returns %d of the %d fields of Project; add the new field to it", got, want)
	}
}
