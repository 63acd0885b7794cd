package plan

import (
	"bufio"
	"encoding/json"
	"io"
)

// WriteJSON writes the plan one element at a time, because the whole text can be ten times as large
// as the definitions file. Marshalling cannot fail for these types, and Flush reports write errors.
func (p *Plan) WriteJSON(to io.Writer) error {
	w := bufio.NewWriter(to)
	w.WriteString(`{"vhosts":[`)
	for i, v := range p.Vhosts {
		if i > 0 {
			w.WriteByte(',')
		}
		rest := v
		rest.Setup, rest.Queues, rest.Producers, rest.Finish = nil, nil, nil, nil
		text, _ := json.Marshal(rest)
		w.Write(text[:len(text)-1])
		writeList(w, "setup", v.Setup)
		writeList(w, "queues", v.Queues)
		writeList(w, "producers", v.Producers)
		writeList(w, "finish", v.Finish)
		w.WriteByte('}')
	}
	w.WriteString("]}\n")
	return w.Flush()
}

func writeList[T any](w *bufio.Writer, name string, all []T) {
	w.WriteString(`,"` + name + `":[`)
	for i := range all {
		if i > 0 {
			w.WriteByte(',')
		}
		text, _ := json.Marshal(&all[i])
		w.Write(text)
	}
	w.WriteByte(']')
}
