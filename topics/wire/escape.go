package wire

import "strconv"

const hexDigits = "0123456789ABCDEF"

// plain reports whether c needs no escaping in the value of an option.
func plain(c byte) bool { return c > ' ' && c < 0x7f && c != '%' }

// appendEscaped appends s. It writes spaces, percent signs, control characters and non-ASCII bytes
// as %XX.
func appendEscaped[T string | []byte](dst []byte, s T) []byte { return appendEscapedWith(dst, s, '%') }

// appendEscapedName is like appendEscaped, but also escapes "=". It is for the name in a name=value
// pair.
func appendEscapedName[T string | []byte](dst []byte, s T) []byte {
	return appendEscapedWith(dst, s, '=')
}

// appendEscapedWith is like appendEscaped, but also escapes the byte given as special.
func appendEscapedWith[T string | []byte](dst []byte, s T, special byte) []byte {
	from := 0
	for i := range len(s) {
		if c := s[i]; !plain(c) || c == special {
			dst = append(dst, s[from:i]...)
			dst = append(dst, '%', hexDigits[c>>4], hexDigits[c&15])
			from = i + 1
		}
	}
	return append(dst, s[from:]...)
}

// appendUnescaped appends s with %XX decoded. ok is false if s has a byte that should have been
// escaped, or a % without two hexadecimal digits.
func appendUnescaped(dst, s []byte) (out []byte, ok bool) {
	from := 0
	for i := 0; i < len(s); i++ {
		if plain(s[i]) {
			continue
		}
		if s[i] != '%' || i+2 >= len(s) {
			return dst, false
		}
		c, err := strconv.ParseUint(string(s[i+1:i+3]), 16, 8)
		if err != nil {
			return dst, false
		}
		dst = append(append(dst, s[from:i]...), byte(c))
		i += 2
		from = i + 1
	}
	return append(dst, s[from:]...), true
}
