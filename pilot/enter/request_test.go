package enter

import (
	"reflect"
	"strings"
	"testing"
)

// fill sets every field below v to a value that is not zero. Strings are not valid UTF-8.
func fill(t *testing.T, v reflect.Value, name string) {
	switch kind := v.Kind(); {
	case !v.CanSet():
		t.Fatalf("%s is not exported, so the helper would not get it", name)
	case kind == reflect.Struct:
		for i := range v.NumField() {
			fill(t, v.Field(i), name+"."+v.Type().Field(i).Name)
		}
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem(), name)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(t, v.Index(0), name)
	case kind == reflect.String:
		v.SetString("-- \xff\n" + name)
	case kind == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(int64(len(name)))
	case v.CanUint():
		v.SetUint(uint64(len(name)))
	default:
		t.Fatalf("%s has the unexpected type %s", name, v.Type())
	}
}

func TestRequestRoundTrip(t *testing.T) {
	want := request{Cloned: true, Locate: true, argv: []string{"--", "\xff", ""}}
	fill(t, reflect.ValueOf(&want.Spec).Elem(), "Spec")
	if got, err := parse(want.args()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and error %v\nwant %+v", got, err, want)
	}
}

func TestLargeRequest(t *testing.T) {
	want := request{Spec: Spec{Hidden: strings.Fields(strings.Repeat("/a/hidden/path ", 20_000))}, argv: []string{"app"}}
	args := want.args()
	for _, arg := range args {
		if len(arg) >= 128<<10 {
			t.Errorf("an argument has %d bytes, which Linux refuses", len(arg))
		}
	}
	if got, err := parse(args); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the request has changed; error %v", err)
	}
}
