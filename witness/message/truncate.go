package message

import "github.com/quorate/quorate/internal/textutil"

// minValueSize is the size in bytes that every value counts as, and below which none is shortened.
const minValueSize = 8

// templateSize is the size in bytes that the wording of a nested message counts as.
const templateSize = 48

// Truncate shortens the longest strings and lists until the values of the message take about limit
// bytes. The result does not depend on the wording of any template.
func (m Message) Truncate(limit int) Message {
	if len(m.data) <= limit {
		return m
	}
	if m.code == "" {
		return Text(textutil.Truncate(m.data, limit))
	}
	fields := m.Fields()
	for valueLimit := limit; valueLimit >= minValueSize; valueLimit = valueLimit * 3 / 4 {
		if _, size := shortenValue(fields, valueLimit); size <= limit {
			break
		}
	}
	return Message{code: m.code, data: string(encodeValue(fields))}
}

// shortenValue limits each string and each list in a JSON value, and returns the value and its new
// size. It changes objects and lists in place.
func shortenValue(value any, limit int) (shortened any, size int) {
	switch v := value.(type) {
	case string:
		v = textutil.Truncate(v, limit)
		value = v
		size = len(v)
	case []any:
		for i := range v {
			if size >= limit {
				return append(v[:i], "…"), size
			}
			item, itemSize := shortenValue(v[i], limit)
			v[i] = item
			size += itemSize
		}
	case map[string]any:
		if _, fields, ok := splitNestedMessage(v); ok {
			size = templateSize
			v = fields
		}
		for name := range v {
			field, fieldSize := shortenValue(v[name], limit)
			v[name] = field
			size += fieldSize
		}
	}
	return value, max(size, minValueSize)
}
