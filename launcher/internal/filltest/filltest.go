// Package filltest sets all fields of a value, so that a test of a round trip also covers the fields that are added later.
package filltest

import (
	"encoding/gob"
	"encoding/json"
	"reflect"
	"slices"
)

// Fill gives each exported field below v a value that is not zero. Each slice and map gets one element, and each string
// is the name of its field. Fill skips functions, channels and interfaces, and the types that encode themselves, because
// those may accept only some values.
func Fill[T any](v *T) { fill(reflect.ValueOf(v).Elem(), "", nil) }

// fill sets v, which belongs to the named field. Parents has the types of the values that contain v.
func fill(v reflect.Value, name string, parents []reflect.Type) {
	if slices.Contains(parents, v.Type()) || encodesItself(v) {
		return
	}
	parents = append(parents, v.Type())
	filled := func(t reflect.Type) reflect.Value {
		element := reflect.New(t).Elem()
		fill(element, name, parents)
		return element
	}

	switch {
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.CanFloat():
		v.SetFloat(1)
	}

	switch t := v.Type(); v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString(name)
	case reflect.Pointer:
		if element := filled(t.Elem()); !element.IsZero() {
			v.Set(element.Addr())
		}
	case reflect.Array:
		for i := range v.Len() {
			v.Index(i).Set(filled(t.Elem()))
		}
	case reflect.Slice:
		if element := filled(t.Elem()); !element.IsZero() {
			v.Set(reflect.Append(v, element))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(t))
		v.SetMapIndex(filled(t.Key()), filled(t.Elem()))
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				fill(value, field.Name, parents)
			}
		}
	}
}

func encodesItself(v reflect.Value) bool {
	switch v.Addr().Interface().(type) {
	case gob.GobEncoder, json.Marshaler:
		return true
	}
	return false
}
