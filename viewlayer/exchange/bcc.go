package exchange

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A message that the broker may route again needs its BCC keys, but Kafka consumers get records as
// they are stored. The keys are therefore sealed: encrypted with a key that only the log's key
// space has. Unlike an entry beside the record, they then need no cleanup, and follow the record
// into the bucket. Sealed keys have the form of other keys: sealedMark, and then pieces of base64.

const (
	// sealingKey holds the AES-256 key. It is created when it is first needed, and never changes.
	sealingKey = "bcc/key"
	sealedMark = "\x00sealed"
	// sealedBlock is the unit to which the keys are padded, so that their size reveals little.
	sealedBlock = 64
)

// keepBCC seals a routed message's BCC keys if a dead letter or the end of a delay may need them.
// Otherwise they are not stored.
func (r *Router) keepBCC(to *Route) (err error) {
	if to.Message.WithBCC == nil {
		return nil
	}
	isReused := r.gate != nil && slices.ContainsFunc(to.Queues, r.gate.ReusesKeys)
	isDelayed := slices.ContainsFunc(to.Queues, func(t *topic.Topic) bool { return t.Internal })
	keys := to.blind
	if len(keys) > 0 && (isReused || isDelayed) && r.store.AllHaveRevision(revision.SealedBCC) {
		if keys, err = r.seal(keys); err != nil {
			return fmt.Errorf("encrypting the keys of BCC: %w", err)
		}
		if isDelayed {
			to.Message.WithBCC, err = keys.AddTo(to.Message.Properties)
		}
	}
	if isReused {
		to.Message.Blind = keys
	}
	return err
}

func (r *Router) seal(keys message.BlindKeys) (message.BlindKeys, error) {
	secret, found := r.store.Get(sealingKey)
	for !found {
		first, second := r.newID(), r.newID()
		_, err := r.store.Commit(context.Background(), logstore.Txn{
			If: []logstore.Condition{logstore.KeyAbsent(sealingKey)}, FreesSpace: true,
			Do: []logstore.Op{logstore.Put(sealingKey, slices.Concat(first[:], second[:]))},
		})
		if err != nil && !errors.Is(err, logstore.ErrConflict) {
			return nil, err
		}
		secret, found = r.store.Get(sealingKey)
	}
	aead, err := newSealer(secret)
	if err != nil {
		return nil, err
	}
	plain, nonce := append(binary.AppendUvarint(nil, uint64(len(keys))), keys...), r.newID()
	plain = append(plain, make([]byte, -len(plain)&(sealedBlock-1))...)
	text := base64.RawStdEncoding.AppendEncode(nil, aead.Seal(slices.Clone(nonce[:]), nonce[:], plain, nil))
	sealed := message.BlindKeys(nil).AppendKey([]byte(sealedMark))
	for piece := range slices.Chunk(text, math.MaxUint8) {
		sealed = sealed.AppendKey(piece)
	}
	return sealed, nil
}

// unseal returns the original keys of sealed ones, and other keys as they are. Keys that another
// broker has sealed route nowhere.
func (r *Router) unseal(keys message.BlindKeys) message.BlindKeys {
	pieces := slices.Collect(keys.All)
	if len(pieces) == 0 || string(pieces[0]) != sealedMark {
		return keys
	}
	secret, _ := r.store.Get(sealingKey)
	aead, err := newSealer(secret)
	sealed, decodeErr := base64.RawStdEncoding.AppendDecode(nil, slices.Concat(pieces[1:]...))
	if err != nil || decodeErr != nil || len(sealed) < aead.NonceSize() {
		return nil
	}
	plain, err := aead.Open(nil, sealed[:aead.NonceSize()], sealed[aead.NonceSize():], nil)
	size, n := binary.Uvarint(plain)
	if err != nil || n <= 0 || size > uint64(len(plain)-n) {
		return nil
	}
	return plain[n:][:size]
}

// newSealer returns AES-GCM with a nonce of the size of an ID, which is the router's randomness.
func newSealer(secret []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(secret)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithNonceSize(block, len(topic.ID{}))
}

// beginAgain is like Route.begin, for a message that the broker has stored. Only such a message's
// keys are unsealed, because a publisher could otherwise replay them to learn where they lead.
func (r *Router) beginAgain(m *message.Published, to *Route) error {
	err := to.begin(m)
	if err != nil || to.Message.WithBCC == nil {
		return err
	}
	stored := to.blind
	if to.blind = r.unseal(stored); !slices.Equal(to.blind, stored) {
		pieces := map[string]bool{}
		for piece := range stored.All {
			pieces[string(piece)] = true
		}
		others := slices.DeleteFunc(to.keys[1:], func(key []byte) bool { return pieces[string(key)] })
		to.keys = slices.AppendSeq(to.keys[:1+len(others)], to.blind.All)
	}
	return nil
}
