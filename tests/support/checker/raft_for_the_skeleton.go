// The node of examples/my_raft.py, for the cases of examples/skeleton.go.
package main

func (rf *Raft) termAt(index int) int {
	if index == 0 {
		return 0
	}
	return rf.Log[index-1].Term
}

func (rf *Raft) become(role string) {
	rf.Role, rf.Votes = role, map[string]bool{rf.Name: true}
	rf.Next, rf.Match = map[string]int{}, map[string]int{}
	for _, peer := range rf.Peers {
		if role == "leader" {
			rf.Next[peer], rf.Match[peer] = len(rf.Log)+1, 0
		}
	}
}

func (rf *Raft) timeout() {
	if rf.Role == "leader" {
		return
	}
	rf.become("candidate")
	rf.Term, rf.Vote = rf.Term+1, &rf.Name
	rf.persist()
	for _, peer := range rf.Peers {
		last := len(rf.Log)
		send(peer, Message{Kind: "request_vote", Term: rf.Term, Index: last, Of: rf.termAt(last)})
	}
}

func (rf *Raft) replicate(peer string) {
	prev := rf.Next[peer] - 1
	entries := append([]Entry{}, rf.Log[prev:]...)
	send(peer, Message{"append", rf.Term, prev, rf.termAt(prev), rf.Commit, entries})
}

func (rf *Raft) heartbeat() {
	for _, peer := range rf.Peers {
		if rf.Role == "leader" {
			rf.replicate(peer)
		}
	}
}

func (rf *Raft) propose(command string) {
	rf.Log = append(rf.Log, Entry{rf.Term, command})
	rf.persist()
	rf.heartbeat()
}

func (rf *Raft) receive(source string, m Message) {
	if m.Term > rf.Term {
		rf.become("follower")
		rf.Term, rf.Vote = m.Term, nil
		rf.persist()
	}
	last, leads := len(rf.Log), rf.Role == "leader"
	switch {
	case m.Term < rf.Term:
	case m.Kind == "request_vote":
		isUpToDate := m.Of > rf.termAt(last) || (m.Of == rf.termAt(last) && m.Index >= last)
		if isUpToDate && (rf.Vote == nil || *rf.Vote == source) {
			rf.Vote = &source
			rf.persist()
			send(source, Message{Kind: "vote", Term: rf.Term})
		}
	case m.Kind == "vote" && rf.Role == "candidate":
		if rf.Votes[source] = true; 2*len(rf.Votes) > len(rf.Peers)+1 {
			rf.become("leader")
			rf.heartbeat()
		}
	case m.Kind == "append":
		rf.append(source, m)
	case m.Kind == "mismatch" && leads && rf.Match[source] < m.Index && m.Index < rf.Next[source]:
		rf.Next[source] = m.Index
		rf.replicate(source)
	case m.Kind == "appended" && leads && m.Index > rf.Match[source]:
		rf.Match[source], rf.Next[source] = m.Index, m.Index+1
		copies := 1
		for _, match := range rf.Match {
			if match >= m.Index {
				copies++
			}
		}
		if 2*copies > len(rf.Peers)+1 && rf.termAt(m.Index) == rf.Term && m.Index > rf.Commit {
			rf.Commit = m.Index
		}
	}
}

func (rf *Raft) append(source string, m Message) {
	rf.become("follower")
	if m.Index > len(rf.Log) || rf.termAt(m.Index) != m.Of {
		send(source, Message{Kind: "mismatch", Term: rf.Term, Index: m.Index})
		return
	}
	index := m.Index
	for _, entry := range m.Entries {
		if index++; index > len(rf.Log) || rf.termAt(index) != entry.Term {
			rf.Log = append(rf.Log[:index-1], entry)
		}
	}
	rf.persist()
	for rf.Commit < m.Commit && rf.Commit < index {
		rf.Commit++
	}
	send(source, Message{Kind: "appended", Term: rf.Term, Index: index})
}
