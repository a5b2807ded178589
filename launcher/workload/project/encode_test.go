package project

import (
	"reflect"
	"testing"
)

func TestEncodingHasAllFields(t *testing.T) {
	const local = 4 // the two caches, and the two fields that Scan sets
	if got, want := len(new(Project).fields()), reflect.TypeFor[Project]().NumField()-local; got != want {
		t.Errorf("a session gets %d of the %d fields of a project: add the new one to fields", got, want)
	}
}
