package wire_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

type signable interface{ AppendSigned([]byte) []byte }

// signedMessages lists the types that have signatures, each with the fields that its signature omits.
var signedMessages = map[reflect.Type]string{
	reflect.TypeFor[wire.Advert]():    "Author.Signature To Hops",
	reflect.TypeFor[wire.Closed]():    "Author.Signature Ack",
	reflect.TypeFor[wire.Mandate]():   "Author.Signature",
	reflect.TypeFor[wire.Table]():     "Author.Signature",
	reflect.TypeFor[wire.Notice]():    "Author.Signature",
	reflect.TypeFor[wire.LinkState](): "Signature",
	reflect.TypeFor[wire.Card]():      "Signature",
}

// TestSigned sets each field of each signed message, including nested fields. Every change must give signed
// bytes that no other message has, except in the fields listed as unsigned.
func TestSigned(t *testing.T) {
	seen := make(map[string]string)
	for typ, unsigned := range signedMessages {
		v := reflect.New(typ)
		m := v.Interface().(signable)
		fill(v.Elem())
		original := string(m.AppendSigned(nil))

		change(v.Elem(), "", func(field string) {
			name := typ.Name() + field
			omitted := slices.ContainsFunc(strings.Fields(unsigned), func(f string) bool {
				return strings.HasPrefix(field+".", "."+f+".")
			})

			signed := string(m.AppendSigned(nil))
			if same := signed == original; same != omitted {
				t.Errorf("the signature covers %s = %v, want %v", name, !same, !omitted)
			}
			if other, twice := seen[signed]; twice && signed != original {
				t.Errorf("changes of %s and %s give the same signed bytes", name, other)
			}
			seen[signed] = name
		})

		if string(m.AppendSigned(nil)) != original {
			t.Errorf("AppendSigned has changed a %s", typ.Name())
		}
	}
}

// Every signed value in the sample messages is listed in signedMessages, and has the same signed bytes at the
// receiver as at the sender.
func TestSignedAfterDecoding(t *testing.T) {
	found := make(map[reflect.Type]bool)
	for _, m := range samples {
		decoded, err := wire.Decode(wire.Encode(m))
		if err != nil {
			t.Fatal(err)
		}
		sent := signedParts(reflect.ValueOf(m), found)
		received := signedParts(reflect.ValueOf(decoded), found)
		if !slices.Equal(sent, received) {
			t.Errorf("%T: the receiver verifies %q, but the sender signed %q", m, received, sent)
		}
	}

	for typ := range found {
		if _, ok := signedMessages[typ]; !ok {
			t.Errorf("%v is missing from signedMessages", typ)
		}
	}
	if len(found) != len(signedMessages) {
		t.Errorf("the samples contain %d signed types, want %d", len(found), len(signedMessages))
	}
}

// signedParts returns the signed bytes of all signed values within v, and adds their types to found.
func signedParts(v reflect.Value, found map[reflect.Type]bool) (parts []string) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return signedParts(v.Elem(), found)
	case reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, signedParts(v.Index(i), found)...)
		}
	case reflect.Struct:
		if v.CanAddr() {
			if m, ok := v.Addr().Interface().(signable); ok {
				found[v.Type()] = true
				parts = append(parts, string(m.AppendSigned(nil)))
			}
		}
		for _, field := range sentFields(v) {
			parts = append(parts, signedParts(v.FieldByName(field), found)...)
		}
	}
	return parts
}

// sentFields returns the names of the fields of the struct v that are sent to other nodes.
func sentFields(v reflect.Value) (names []string) {
	for field := range v.Type().Fields() {
		if field.IsExported() && field.Tag.Get("cbor") != "-" {
			names = append(names, field.Name)
		}
	}
	return names
}

// fill gives every pointer within v a value, and every slice one element.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for _, field := range sentFields(v) {
			fill(v.FieldByName(field))
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	}
}

// change modifies one part of the filled value v at a time, calls check with the part's path, and restores it.
func change(v reflect.Value, path string, check func(path string)) {
	old := reflect.New(v.Type()).Elem()
	old.Set(v)

	switch v.Kind() {
	case reflect.Struct:
		for _, field := range sentFields(v) {
			change(v.FieldByName(field), path+"."+field, check)
		}
		return
	case reflect.Array:
		change(v.Index(v.Len()-1), path, check)
		return
	case reflect.Pointer:
		change(v.Elem(), path, check)
		v.SetZero()
	case reflect.Slice:
		change(v.Index(0), path+".0", check)
		v.SetZero()
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Float32, reflect.Float64:
		v.SetFloat(1)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(1)
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(1)
	default:
		panic(fmt.Sprintf("cannot change %s of type %v", path, v.Type()))
	}

	check(path)
	v.Set(old)
}
