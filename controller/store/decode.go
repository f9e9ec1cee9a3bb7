package store

import (
	"encoding/json"
	"fmt"
	"reflect"
	"sync"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// maxDecoded is the maximum number of objects in a decodeCache. A full cache is emptied before the
// next object is added.
const maxDecoded = 256

// decodeCache holds recently decoded objects. The controller reads the same objects several times
// a second, and copying an object is much cheaper than decoding it. The key is the object's JSON,
// so an entry is never out of date.
type decodeCache struct {
	mu      sync.Mutex
	objects map[string]reflect.Value // the values are never modified; callers get copies
}

// decode decodes the JSON in v. The result replaces the whole content of the object that the caller
// passes as "into".
func (c *decodeCache) decode(k Key, v []byte, into v1alpha1.Object) error {
	target := reflect.ValueOf(into).Elem()
	c.mu.Lock()
	defer c.mu.Unlock()
	object, ok := c.objects[string(v)]
	if !ok || object.Type() != target.Type() {
		object = reflect.New(target.Type()).Elem()
		if err := json.Unmarshal(v, object.Addr().Interface()); err != nil {
			return fmt.Errorf("store: read the %s %q: %w", k.Kind, k.Name, err)
		}
		if c.objects == nil || len(c.objects) >= maxDecoded {
			c.objects = map[string]reflect.Value{}
		}
		c.objects[string(v)] = object
	}
	target.Set(object)
	unshare(target)
	return nil
}

// unshare turns a shallow copy into a deep copy: it replaces everything that v refers to with a
// copy. It skips unexported fields, such as the location of a time.Time.
func unshare(v reflect.Value) {
	if !v.CanSet() {
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			unshare(v.Field(i))
		}
	case reflect.Pointer:
		if !v.IsNil() {
			v.Set(deepCopy(v.Elem()).Addr())
		}
	case reflect.Interface:
		if !v.IsNil() {
			v.Set(deepCopy(v.Elem()))
		}
	case reflect.Slice:
		if !v.IsNil() {
			v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		}
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			unshare(v.Index(i))
		}
	case reflect.Map:
		if !v.IsNil() {
			m := reflect.MakeMapWithSize(v.Type(), v.Len())
			for key, value := range v.Seq2() {
				m.SetMapIndex(key, deepCopy(value))
			}
			v.Set(m)
		}
	}
}

func deepCopy(v reflect.Value) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	unshare(c)
	return c
}
