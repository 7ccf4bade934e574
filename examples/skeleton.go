// The code around a Raft in Go. Fill in the cases, log to os.Stderr, and start no goroutine.
// Then: go build -o node skeleton.go && python -m model_check test-node run:./node
package main

import (
	"encoding/json"
	"os"
)

type Entry struct {
	Term    int
	Command string
}
type Message struct{ Kind string } // Add what your messages need.
type Disk struct {                 // It outlives a crash, as of the last persist().
	Term int
	Vote *string
	Log  []Entry
}
type Raft struct { // All memory. A search sees only the fields whose names have a capital.
	Disk
	Name, Role string
	Peers      []string
	Commit     int
}
type object = map[string]any

var effects []object

func frozen(v any) json.RawMessage { text, _ := json.Marshal(v); return text }
func (rf *Raft) persist()          { effects = append(effects, object{"store": frozen(rf.Disk)}) }
func send(to string, m Message)    { effects = append(effects, object{"to": to, "message": frozen(m)}) }

func main() {
	for rf, in := new(Raft), json.NewDecoder(os.Stdin); ; effects = nil {
		var r struct {
			Do, Name, Command, Source string
			Peers                     []string
			Disk                      Disk
			Message                   Message
		}
		if in.Decode(&r) != nil {
			return
		}
		switch r.Do {
		case "start": // also after a crash
			rf = &Raft{Disk: r.Disk, Name: r.Name, Peers: r.Peers, Role: "follower"}
		case "election_timeout": // in any role
		case "heartbeat": // in any role
		case "propose": // r.Command, at a leader
		case "receive": // r.Message, from r.Source
		}
		var log [][]any
		for _, entry := range rf.Log {
			log = append(log, []any{entry.Term, entry.Command})
		}
		state := object{"term": rf.Term, "role": rf.Role, "vote": rf.Vote, "commit": rf.Commit, "entries": log}
		json.NewEncoder(os.Stdout).Encode(object{"state": state, "effects": effects, "fingerprint": rf})
	}
}
