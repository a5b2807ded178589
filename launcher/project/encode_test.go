package project

import (
	"reflect"
	"testing"
)

func TestEncodingHasAllFields(t *testing.T) {
	if got, want := len(new(Project).fields()), reflect.TypeFor[Project]().NumField()-1; got != want {
		t.Errorf("a session gets %d of the %d fields of a project: add the new one to fields", got, want)
	}
}
