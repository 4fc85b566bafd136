# Cases for `decide`. Each copy has a name of one letter.
#
# copies     The fields of each `Record`, and the short forms of `make_record`. By default, a copy is at revision 50 in term 2.
#            `traits` are the fields that are true. Copies with different `history` labels conflict. Each letter of `keys` is a
#            key. Without `keys`, they cannot be compared. `unknown` are the fields that the caller does not supply.
# unknown    The methods of `Comparison` that the caller does not implement.
# flags, inventory, terms
#            The operator's decisions, and the fields of `Terms`.
# expect     Parts of the result. Unless they are given, there is no question and no salvage.
#
# Any other entry lists the copies, or the ordered pairs, for which the method of `Evidence` with that topic answers yes.

# Grouping

Members of one history stay together, and the newest survives:
  copies:
    a: {revision: 40}
    b: {}
    c: {revision: 45}
  expect: {kept: abc, survivor: b, later: ""}

Without any copy, nothing is kept:
  copies: {}
  expect: {kept: ""}

A copy without writes is no history:
  copies:
    a: {history: 1}
    b: {history: 2, has_writes: false}
  expect: {kept: a, discarded: ""}

A copy from before two histories parted is in both:
  copies:
    a: {history: 1}
    b: {history: 2}
    c: {revision: 10}
  expect: {histories: [ac, bc], evidence: [not with a], question: HISTORY a}

It is only in the first if copies are not shared:
  copies:
    a: {history: 1}
    b: {history: 2}
    c: {revision: 10}
  terms: {shares_past: false}
  expect: {histories: [ac, b], question: HISTORY a}

Two quorums are never one history:
  copies:
    a: {quorum: 1, traits: is_serving}
    b: {quorum: 2, traits: is_serving}
  expect: {histories: [a, b], question: HISTORY a}

A second quorum needs a choice even if it has no writes:
  copies:
    a: {quorum: 1, traits: is_serving}
    b: {quorum: 2, has_writes: false}
  expect: {question: HISTORY a}

Two quorums without writes need a choice:
  copies:
    a: {quorum: 1, has_writes: false}
    b: {quorum: 2, has_writes: false}
  expect: {question: HISTORY}

A copy of another member joins no history:
  copies:
    a: {}
    b: {owner: a}
  expect: {histories: [a, b], question: HISTORY a}

A copy that nothing links to the newest is a history of its own:
  copies:
    a: {revision: 60}
    b: {}
  unlinked: [ab, ba]
  expect: {histories: [a, b], question: HISTORY a}

An assumed link is enough if the newest copy has a base:
  copies:
    a: {revision: 60}
    b: {}
    c: {revision: 40}
  assumed: [ab, ac]
  unlinked: [bc, cb, ba, ca]
  expect: {histories: [abc]}

Without a base, differing older copies are choices:
  copies:
    a: {revision: 60}
    b: {}
    c: {revision: 40}
  assumed: [ab, ac]
  unlinked: [bc, cb, ba, ca]
  no_base: [a]
  expect: {histories: [a, b, c], question: HISTORY a}

A history whose copies all fit others is chosen by its newest:
  copies:
    a: {revision: 60}
    b: {}
    c: {revision: 40}
  assumed: [ab, ac]
  unlinked: [bc, cb, ba, ca]
  no_base: [a]
  flags: {survivor: a, accept_loss: true}
  expect: {kept: a, losing: bc}

A database under a new WAL belongs to the original:
  copies:
    a: {history: 1, revision: 70}
    b: {history: 2, revision: 60}
    c: {traits: has_new_wal}
  bootstrapped_since: [ab]
  terms: {shares_past: false}
  expect: {histories: [a, bc], question: HISTORY b}

Any other member belongs to the first history that it fits:
  copies:
    a: {history: 1, revision: 70}
    b: {history: 2, revision: 60}
    c: {}
  bootstrapped_since: [ab]
  terms: {shares_past: false}
  expect: {histories: [ac, b], question: HISTORY b}

Unreadable data does not lead a history:
  copies:
    a: {revision: 60, history: 1, traits: is_unreadable}
    b: {history: 2}
  expect: {histories: [b, a], question: HISTORY a}

A half-forced member does not lead a history:
  copies:
    a: {revision: 60, history: 1, traits: is_half_forced}
    b: {history: 2}
  expect: {histories: [b, a], question: HISTORY a}

A quorum leads before a stopped member:
  copies:
    a: {revision: 60, history: 1}
    b: {history: 2, traits: is_serving}
  expect: {histories: [b, a], question: HISTORY a}

# A later term that lacks committed writes

A later term without an applied write is another history:
  copies:
    a: {term: 3, revision: 40}
    b: {}
  expect: {histories: [a, b], question: HISTORY b}

A later term without a change of users is another history:
  copies:
    a: {term: 3}
    b: {users: 2}
  expect: {histories: [a, b], question: HISTORY a}

A later term without a committed entry is another history:
  copies:
    a: {term: 3}
    b: {index: 70, committed: 70}
  expect: {histories: [a, b], question: HISTORY a}

The entries of another cluster are not counted:
  copies:
    a: {term: 3, cluster_id: 1}
    b: {index: 70, committed: 70, cluster_id: 2}
  expect: {histories: [ab]}

The term of a snapshot shows nothing:
  copies:
    a: {term: 3, revision: 40, traits: is_spare}
    b: {}
  expect: {histories: [ab], salvage: true}

A serving member may have been copied later:
  copies:
    a: {term: 3, revision: 40}
    b: {traits: is_serving}
  expect: {histories: [ab]}

Damage may hide the writes of the later term:
  copies:
    a: {term: 3, revision: 40, traits: is_damaged}
    b: {}
  expect: {histories: [ab]}

An empty store of a later term is no history of its own:
  copies:
    a: {term: 3, revision: 1}
    b: {}
  expect: {histories: [ab], salvage: true}

# The operator's choice of a history

A loss needs a survivor:
  copies:
    a: {history: 1}
    b: {history: 2}
  flags: {accept_loss: true}
  expect: {question: HISTORY a}

A loss needs its acceptance:
  copies:
    a: {history: 1}
    b: {history: 2}
  flags: {survivor: b}
  expect: {kept: b, losing: a, question: HISTORY b}

A resumed run needs only the name:
  copies:
    a: {history: 1, traits: is_loss_accepted}
    b: {history: 2}
  flags: {survivor: b}
  expect: {kept: b, discarded: a}

The inventory can choose a history:
  copies:
    a: {history: 1}
    b: {history: 2}
  inventory: {survivor: b, accept_loss: true}
  expect: {kept: b, discarded: a, losing: a}

The name can be enough:
  copies:
    a: {history: 1}
    b: {history: 2}
  flags: {survivor: b}
  terms: {is_name_enough: true}
  expect: {kept: b, discarded: a}

If the name is enough, it is always needed:
  copies:
    a: {history: 1, keys: xy}
    b: {history: 2, keys: x}
  terms: {is_name_enough: true}
  expect: {losing: "", question: HISTORY a}

A copy from before the histories parted chooses none:
  copies:
    a: {history: 1}
    b: {history: 2}
    c: {revision: 10}
  flags: {survivor: c, accept_loss: true}
  expect: {question: HISTORY a}

It chooses none even if it is known to be the older copy:
  copies:
    a: {history: 1}
    b: {history: 2}
    c: {revision: 10}
  flags: {survivor: c, accept_loss: true}
  unlinked: [ca, cb]
  expect: {question: HISTORY a}

It can stand for its own earlier state:
  copies:
    a: {history: 1}
    b: {history: 2}
    c: {revision: 10}
  flags: {survivor: c, accept_loss: true}
  unlinked: [ca, cb]
  terms: {may_go_back: true}
  expect: {kept: c, discarded: ab}

A name must not discard a copy that it does not contradict:
  copies:
    a: {revision: 60}
    b: {}
    c: {revision: 40}
  conflicts: [bc]
  unlinked: [ca]
  flags: {survivor: a, accept_loss: true}
  expect: {histories: [ab, c], question: HISTORY b}

Among several histories, a snapshot stands for its own revision:
  copies:
    a: {history: 1}
    b: {history: 2}
    c: {history: 1, revision: 10, traits: is_spare}
  unlinked: [ca]
  flags: {survivor: c, accept_loss: true}
  expect: {kept: c}

Within the only history, it stands for that history:
  copies:
    a: {}
    c: {revision: 10, traits: is_spare}
  unlinked: [ca]
  flags: {survivor: c}
  expect: {kept: ac}

A key does not choose a bootstrapped cluster:
  copies:
    a: {history: 1}
    b: {history: 2, revision: 90}
  bootstrapped_since: [ba]
  inventory: {survivor: b, accept_loss: true}
  expect: {kept: a, question: HISTORY a}

The flag chooses a bootstrapped cluster:
  copies:
    a: {history: 1}
    b: {history: 2}
  bootstrapped_since: [ba]
  flags: {survivor: b, accept_loss: true}
  expect: {kept: b}

A key does not choose a copy of another member:
  copies:
    a: {}
    b: {owner: a}
  inventory: {survivor: b, accept_loss: true}
  expect: {kept: a, question: HISTORY a}

Nothing chooses a blank cluster:
  copies:
    a: {history: 1}
    b: {history: 2, traits: is_blank}
  flags: {survivor: b, accept_loss: true}
  expect: {kept: a, losing: "", question: NOT_ELIGIBLE a, advised: --survivor a}

Members that differ do not stand for a stopped survivor:
  copies:
    a: {traits: is_serving is_disputed}
    b: {}
  flags: {survivor: b, accept_loss: true}
  terms: {shares_past: false}
  expect: {kept: b, discarded: a}

A quorum that agrees is kept with a stopped survivor:
  copies:
    a: {traits: is_serving}
    b: {traits: is_disputed}
  flags: {survivor: b, accept_loss: true}
  expect: {kept: ab, survivor: a}

Data that was given up stays discarded:
  copies:
    a: {history: 1}
    b: {history: 2, revision: 90, traits: is_given_up}
  expect: {kept: a, discarded: b, losing: ""}

It is compared again while it can change:
  copies:
    a: {keys: x}
    b: {keys: xy, traits: is_given_up may_have_changed}
  expect: {losing: b, question: HISTORY a}

# The recommendation

A history that contains the other is kept unasked:
  copies:
    a: {history: 1, keys: x, revision: 90}
    b: {history: 2, keys: xy}
  expect: {kept: b, discarded: a}

Of equal histories, the serving one is kept:
  copies:
    a: {history: 1, keys: x, revision: 60}
    b: {history: 2, keys: x, traits: is_serving}
  expect: {kept: b}

Of equal histories, the higher revision is kept:
  copies:
    a: {history: 1, keys: x, term: 3}
    b: {history: 2, keys: x, revision: 60}
  expect: {kept: b}

Of equal histories, the larger is kept:
  copies:
    a: {history: 1, keys: x}
    b: {history: 2, keys: x}
    c: {history: 2, keys: x}
  expect: {kept: bc}

Of equal histories, the undamaged one is kept:
  copies:
    a: {history: 1, keys: x}
    b: {history: 2, keys: x, revision: 60, traits: is_damaged}
  expect: {kept: a}

Of equal histories, one with a voter is kept:
  copies:
    a: {history: 1, keys: x, is_eligible: false}
    b: {history: 2, keys: x}
  expect: {kept: b}

Of equal histories, a wanted one is kept:
  copies:
    a: {history: 1, keys: x, traits: is_unwanted}
    b: {history: 2, keys: x}
  expect: {kept: b}

Of equal histories, the original is kept before its copy:
  copies:
    a: {keys: x, revision: 60, owner: b}
    b: {keys: x}
  expect: {kept: b}

If every choice loses writes, the highest revision is advised:
  copies:
    a: {history: 1, keys: x, term: 3}
    b: {history: 2, keys: z, revision: 60}
  expect: {question: HISTORY b}

An unwanted history is not advised:
  copies:
    a: {history: 1, keys: x}
    b: {history: 2, keys: z, revision: 60, traits: is_unwanted}
  expect: {question: HISTORY a}

Damaged data is not advised for its revision alone:
  copies:
    a: {history: 1, keys: x}
    b: {history: 2, keys: z, revision: 60, traits: is_damaged}
  expect: {question: HISTORY a}

Damaged data is advised if it also loses the fewest keys:
  copies:
    a: {history: 1, keys: x}
    b: {history: 2, keys: wz, revision: 60, traits: is_damaged}
  expect: {question: HISTORY b}

A mere doubt about damaged data does not outweigh a quorum:
  copies:
    a: {history: 1, keys: x, traits: is_serving}
    b: {history: 2, keys: x, traits: is_damaged}
  doubted: [b]
  expect: {kept: a, question: HISTORY a, advised: --survivor a --accept-loss}

A write in its WAL does:
  copies:
    a: {history: 1, keys: x, traits: is_serving}
    b: {history: 2, keys: x, index: 70, committed: 70, traits: is_damaged}
  doubted: [b]
  expect: {kept: b, question: HISTORY b, advised: --survivor b}

So does a change of users:
  copies:
    a: {history: 1, keys: x, traits: is_serving}
    b: {history: 2, keys: x, users: 2, traits: is_damaged}
  doubted: [b]
  expect: {kept: b, question: HISTORY b}

One of two damaged histories is advised:
  copies:
    a: {history: 1, traits: is_damaged}
    b: {history: 2, revision: 60, traits: is_damaged}
  expect: {question: HISTORY b}

A choice is offered although each history looks younger than the other:
  copies:
    a: {history: 1}
    b: {history: 2}
  bootstrapped_since: [ab, ba]
  expect: {question: HISTORY a}

A voter is advised before a learner:
  copies:
    a: {history: 1, revision: 60, is_eligible: false}
    b: {history: 1}
    c: {history: 2, revision: 20}
  expect: {question: HISTORY b}

Damaged data with more writes is advised before a voter:
  copies:
    a: {history: 1}
    b: {history: 1, revision: 60, traits: is_damaged}
    c: {history: 2, revision: 20}
  expect: {question: HISTORY b}

An undamaged member does not vouch for a damaged one:
  copies:
    a: {history: 1, keys: xy}
    b: {history: 2, keys: x}
    c: {history: 2, keys: xz, traits: is_damaged}
  flags: {survivor: a}
  expect: {losing: c, question: HISTORY a}

A newer database without a WAL is advised:
  copies:
    a: {history: 1, revision: 55}
    b: {history: 2}
    c: {revision: 60, traits: is_loose}
  continues: [bc]
  expect: {kept: b, question: HISTORY c}

Naming it chooses the history that continues it:
  copies:
    a: {history: 1, revision: 55}
    b: {history: 2}
    c: {revision: 60, traits: is_loose}
  continues: [bc]
  flags: {survivor: c, accept_loss: true}
  expect: {kept: b}

An older database without a WAL is not advised:
  copies:
    a: {history: 1}
    b: {history: 2}
    c: {revision: 40, traits: is_loose}
  expect: {question: HISTORY a}

# A history that loses no key, but may be wanted

Clients may depend on a serving history:
  copies:
    a: {history: 1, keys: xy}
    b: {history: 2, keys: x, traits: is_serving}
  expect: {question: HISTORY a}

The name alone then decides:
  copies:
    a: {history: 1, keys: xy}
    b: {history: 2, keys: x, traits: is_serving}
  flags: {survivor: a}
  expect: {kept: a}

Nobody wants a blank cluster:
  copies:
    a: {history: 1}
    b: {history: 2, traits: is_serving is_blank}
  expect: {kept: a, discarded: b}

The kept members may need its votes:
  copies:
    a: {history: 1}
    b: {history: 2, traits: is_serving is_blank}
  borrows_quorum: [a]
  expect: {question: HISTORY a}

The kept history is unwanted:
  copies:
    a: {history: 1, keys: xy, traits: is_unwanted}
    b: {history: 2, keys: x}
  expect: {question: HISTORY a}

The kept history needs a salvage:
  copies:
    a: {history: 1, keys: xy, traits: is_damaged}
    b: {history: 2, keys: x}
  expect: {question: HISTORY a}

A salvage is preferred to a bootstrapped cluster:
  copies:
    a: {history: 1, keys: xy, traits: is_damaged}
    b: {history: 2, keys: x}
  bootstrapped_since: [ba]
  expect: {kept: a}

A recovery has chosen the other:
  copies:
    a: {history: 1, keys: xy}
    b: {history: 2, keys: x, traits: was_chosen}
  expect: {question: HISTORY a}

The other may serve elsewhere:
  copies:
    a: {history: 1, keys: xy}
    b: {history: 2, keys: x}
  serves_elsewhere: [b]
  expect: {question: HISTORY a}

The other was restored:
  copies:
    a: {history: 1, keys: xy}
    b: {history: 2, keys: x, traits: is_restored}
  expect: {question: HISTORY a}

A restore does not question a quorum:
  copies:
    a: {history: 1, keys: xy, traits: is_serving}
    b: {history: 2, keys: x, traits: is_restored}
  expect: {kept: a}

etcd doubts the kept history:
  copies:
    a: {history: 1, keys: xy, traits: is_disputed}
    b: {history: 2, keys: x}
  expect: {question: HISTORY a}

# Unrelated clusters

A running unrelated cluster has to be named:
  copies:
    a: {history: 1}
    b: {history: 2, traits: is_running}
  unrelated: [b]
  flags: {survivor: a, accept_loss: true}
  expect: {strangers: b, question: HISTORY a}

It is discarded by name:
  copies:
    a: {history: 1}
    b: {history: 2, traits: is_running is_replaced}
  unrelated: [b]
  flags: {survivor: a, accept_loss: true}
  expect: {discarded: b}

The flag is enough for a stopped one:
  copies:
    a: {history: 1}
    b: {history: 2}
  unrelated: [b]
  flags: {survivor: a, accept_loss: true}
  expect: {discarded: b}

A key is not enough for a stopped one:
  copies:
    a: {history: 1}
    b: {history: 2}
  unrelated: [b]
  inventory: {survivor: a, accept_loss: true}
  expect: {strangers: b, question: HISTORY a}

A common key shows that a stopped one is related:
  copies:
    a: {history: 1, keys: xy}
    b: {history: 2, keys: xz}
  unrelated: [b]
  inventory: {survivor: a, accept_loss: true}
  expect: {discarded: b}

It needs no name if nothing is lost with it:
  copies:
    a: {history: 1, keys: xy}
    b: {history: 2, keys: x, traits: is_running}
  unrelated: [b]
  expect: {discarded: b}

# Misplaced data

Misplaced data that is ahead needs a decision:
  copies:
    a: {}
    b: {revision: 60, traits: is_misplaced}
    c: {revision: 70, traits: is_misplaced}
  flags: {accept_loss: true}
  expect: {question: MISPLACED c}

A change of users puts it ahead:
  copies:
    a: {}
    b: {users: 2, traits: is_misplaced}
  expect: {question: MISPLACED b}

Misplaced data that a member contains is ignored:
  copies:
    a: {}
    b: {revision: 40, users: 2, traits: is_misplaced}
  expect: {kept: a}

An empty store is not ahead of missing data:
  copies:
    b: {revision: 1, traits: is_misplaced}
  expect: {kept: ""}

Named misplaced data is salvaged:
  copies:
    a: {}
    b: {revision: 60, traits: is_misplaced}
  flags: {survivor: b}
  expect: {kept: ab, rescued: b, salvage: true}

# Writes that the survivor lacks

A quorum that lacks writes needs a decision:
  copies:
    a: {traits: is_serving}
    b: {revision: 60, traits: is_damaged}
  expect: {survivor: a, question: LATER_WRITES b}

A change of users is such a write:
  copies:
    a: {traits: is_serving}
    b: {users: 2, traits: is_damaged}
  expect: {question: LATER_WRITES b}

So is an entry that only a WAL shows:
  copies:
    a: {traits: is_serving}
    b: {revision: 0, committed: 70, traits: is_damaged}
  expect: {question: LATER_WRITES b}

The flag gives up the writes of a damaged member:
  copies:
    a: {traits: is_serving}
    b: {revision: 60, traits: is_damaged}
  flags: {accept_loss: true}
  expect: {later: b, undecided: ""}

A key does not give them up:
  copies:
    a: {traits: is_serving}
    b: {revision: 60, traits: is_damaged}
  inventory: {accept_loss: true}
  expect: {question: LATER_WRITES b}

The flag does not give up those of an intact member:
  copies:
    a: {traits: is_serving}
    b: {revision: 60}
  flags: {accept_loss: true}
  expect: {question: LATER_WRITES b}

A resumed run does not ask again:
  copies:
    a: {traits: is_serving}
    b: {revision: 60, traits: is_loss_accepted}
  expect: {later: b, undecided: ""}

Naming the quorum is not enough:
  copies:
    a: {traits: is_serving}
    b: {revision: 60}
  flags: {survivor: a}
  expect: {question: LATER_WRITES b, advised: --survivor a --accept-loss}

Together with the flag, it gives them up:
  copies:
    a: {traits: is_serving}
    b: {revision: 60}
  flags: {survivor: a, accept_loss: true}
  expect: {later: b, undecided: ""}

Naming a third member does not:
  copies:
    a: {traits: is_serving}
    b: {revision: 60}
    c: {}
  flags: {survivor: c, accept_loss: true}
  expect: {question: LATER_WRITES b, advised: --survivor b}

Naming that member salvages its writes, despite the flag:
  copies:
    a: {traits: is_serving}
    b: {revision: 60, traits: is_damaged}
  flags: {survivor: b, accept_loss: true}
  expect: {rescued: b, undecided: b, salvage: true}

Without a quorum, damaged data has to be asked for too:
  copies:
    a: {}
    b: {revision: 60, traits: is_damaged}
  expect: {survivor: a, question: LATER_WRITES b, advised: --survivor b}

That of a machine which stays stopped is salvaged unasked:
  copies:
    a: {}
    b: {revision: 60, traits: is_damaged}
  flags: {lost: [b]}
  expect: {survivor: a, salvage: true}

Their loss can be accepted instead:
  copies:
    a: {}
    b: {revision: 60, traits: is_damaged}
  flags: {accept_loss: true}
  expect: {later: b}

The survivor's WAL may have them:
  copies:
    a: {unapplied: 10}
    b: {revision: 60, traits: is_damaged}
  expect: {later: ""}

The damage of a serving member is not copied:
  copies:
    a: {traits: is_serving is_damaged}
  expect: {salvage: true}

A member without a database does not stand for the others:
  copies:
    a: {revision: 0, index: 61}
    b: {}
  expect: {survivor: b}

A start does not follow the name:
  copies:
    a: {revision: 40}
    b: {}
  flags: {survivor: a}
  expect: {survivor: b}

A survivor without data is refused:
  copies:
    a: {}
    b: {has_writes: false}
  flags: {survivor: b, accept_loss: true}
  expect: {kept: a, question: NOT_ELIGIBLE a, advised: --survivor a}

Beside a quorum, that name does no harm:
  copies:
    a: {traits: is_serving}
    b: {has_writes: false}
  flags: {survivor: b}
  expect: {survivor: a}

# What the caller does not know

Copies that are not compared are separate histories:
  copies: {a: {}, b: {}}
  unknown: [find_conflict, find_shortfall]
  expect: {histories: [a, b], losing: b, question: HISTORY a}

So are copies that nothing links:
  copies: {a: {}, b: {}}
  unknown: [link]
  expect: {histories: [a, b], question: HISTORY a}

Any copy may have later writes:
  copies: {a: {traits: is_serving}, b: {}}
  unknown: [has_later_writes]
  expect: {question: LATER_WRITES b}

No loss is advised for a history that may have been bootstrapped:
  copies: {a: {history: 1}, b: {history: 2, revision: 90}}
  unknown: [has_bootstrapped_since]
  expect: {question: HISTORY b, advised: ""}

A key does not choose such a history:
  copies: {a: {history: 1}, b: {history: 2}}
  unknown: [has_bootstrapped_since]
  inventory: {survivor: a, accept_loss: true}
  expect: {question: HISTORY a}

Nor does it choose what may be a copy:
  copies: {a: {history: 1, unknown: owner}, b: {history: 2}}
  inventory: {survivor: a, accept_loss: true}
  expect: {question: HISTORY a}

The other history may serve elsewhere:
  copies: {a: {history: 1, keys: xy}, b: {history: 2, keys: x}}
  unknown: [may_serve_elsewhere]
  expect: {question: HISTORY a, advised: --survivor a}

It may have been restored:
  copies: {a: {history: 1, keys: xy}, b: {history: 2, keys: x, unknown: is_restored}}
  expect: {question: HISTORY a}

It may have been chosen:
  copies: {a: {history: 1, keys: xy}, b: {history: 2, keys: x, unknown: was_chosen}}
  expect: {question: HISTORY a}

The kept history may be unwanted:
  copies: {a: {history: 1, keys: xy, unknown: is_unwanted}, b: {history: 2, keys: x}}
  expect: {question: HISTORY a}

It may be disputed:
  copies: {a: {history: 1, keys: xy, unknown: is_disputed}, b: {history: 2, keys: x}}
  expect: {question: HISTORY a}

Its quorum may be borrowed:
  copies: {a: {history: 1, traits: is_serving}, b: {history: 2, traits: is_serving is_blank}}
  unknown: [is_quorum_borrowed]
  expect: {question: HISTORY a}

The other history may be an unrelated cluster that runs:
  copies: {a: {history: 1}, b: {history: 2, unknown: is_running}}
  unknown: [is_unrelated]
  flags: {survivor: a, accept_loss: true}
  expect: {strangers: b, question: HISTORY a, advised: --survivor a --accept-loss --replace b}

# A forced start

The later term is forced before the longer WAL:
  copies:
    a: {index: 90}
    b: {term: 3}
  terms: {forces: true}
  expect: {survivor: b}

An earlier choice breaks a tie:
  copies:
    a: {committed: 60}
    b: {traits: was_chosen}
  terms: {forces: true}
  expect: {survivor: b}

The named member is forced:
  copies:
    a: {}
    b: {}
  flags: {survivor: b}
  terms: {forces: true}
  expect: {survivor: b}

A survivor that lags needs consent:
  copies:
    a: {revision: 40}
    b: {}
  flags: {survivor: a}
  terms: {forces: true}
  expect: {question: BEHIND b}

It is forced with that consent:
  copies:
    a: {revision: 40}
    b: {}
  inventory: {survivor: a, accept_loss: true}
  terms: {forces: true}
  expect: {survivor: a, later: b}

The writes of a member that cannot be forced count:
  copies:
    a: {revision: 40}
    b: {is_eligible: false}
  terms: {forces: true}
  expect: {question: BEHIND b}

Without an eligible member, it takes a salvage:
  copies:
    a: {revision: 40, is_eligible: false}
    b: {is_eligible: false}
  terms: {forces: true}
  expect: {question: NOT_FORCEABLE b}

A key cannot name a member that cannot be forced:
  copies:
    a: {}
    b: {is_eligible: false}
  inventory: {survivor: b}
  terms: {forces: true}
  expect: {question: NOT_ELIGIBLE a}

A member with all of the demanded data stands in:
  copies:
    a: {}
    b: {is_eligible: false}
  flags: {survivor: b, accept_loss: true}
  terms: {forces: true}
  expect: {survivor: a}

One without all of it does not:
  copies:
    a: {revision: 40}
    b: {is_eligible: false}
  flags: {survivor: b, accept_loss: true}
  terms: {forces: true}
  expect: {question: NOT_FORCEABLE b}

The only data is on a machine that stays stopped:
  copies:
    a: {is_eligible: false}
  flags: {lost: [a]}
  terms: {forces: true}
  expect: {question: ONLY_STOPPED a}

The writes of a machine that stays stopped count:
  copies:
    a: {revision: 40}
    b: {is_eligible: false}
  flags: {lost: [b]}
  terms: {forces: true}
  expect: {question: STOPPED_AHEAD b}

The flag gives up the writes of that machine:
  copies:
    a: {revision: 40}
    b: {is_eligible: false}
  flags: {lost: [b], accept_loss: true}
  terms: {forces: true}
  expect: {survivor: a, later: b}
