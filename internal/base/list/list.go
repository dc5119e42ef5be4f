// Package list is a doubly linked list whose elements contain their own links. Unlike
// container/list, it allocates nothing, so the request paths can use it.
package list

// Link is the field of an element that connects it to one list. The zero value is on no list. An
// element must not be copied while it is on a list.
type Link[T any] struct {
	next, prev *Link[T]
	element    *T // nil while the link is on no list
}

// Linked reports whether the element is on a list.
func (k *Link[T]) Linked() bool { return k.element != nil }

// Next returns the element behind this one, or nil.
func (k *Link[T]) Next() *T { return k.next.get() }

func (k *Link[T]) get() *T {
	if k == nil {
		return nil
	}
	return k.element
}

// List has the two ends of a list. The zero value is empty. Links do not point to their List, so an
// assignment may move it.
type List[T any] struct{ first, last *Link[T] }

// Empty reports whether the list has no element.
func (l *List[T]) Empty() bool { return l.first == nil }

// First returns the first element, or nil.
func (l *List[T]) First() *T { return l.first.get() }

// Last returns the last element, or nil.
func (l *List[T]) Last() *T { return l.last.get() }

// PushFront adds x as the first element. k is the link in x, and must be on no list.
func (l *List[T]) PushFront(x *T, k *Link[T]) {
	k.element = x
	l.connect(k, l.first)
	l.connect(nil, k)
}

// PushBack adds x as the last element. k is the link in x, and must be on no list.
func (l *List[T]) PushBack(x *T, k *Link[T]) {
	k.element = x
	l.connect(l.last, k)
	l.connect(k, nil)
}

// Remove takes an element off this list. It does nothing if the element is on no list.
func (l *List[T]) Remove(k *Link[T]) {
	if k.Linked() {
		l.connect(k.prev, k.next)
		*k = Link[T]{}
	}
}

// Pop removes and returns the first element, or nil.
func (l *List[T]) Pop() *T {
	x := l.First()
	if x != nil {
		l.Remove(l.first)
	}
	return x
}

// Join moves all elements of other to the end of l.
func (l *List[T]) Join(other *List[T]) {
	if !other.Empty() {
		l.connect(l.last, other.first)
		l.last, *other = other.last, List[T]{}
	}
}

// connect makes b the successor of a. nil stands for an end of the list.
func (l *List[T]) connect(a, b *Link[T]) {
	if a == nil {
		l.first = b
	} else {
		a.next = b
	}
	if b == nil {
		l.last = a
	} else {
		b.prev = a
	}
}
