package access

import (
	"errors"
	"fmt"
)

var (
	// ErrCredentials means that there is no such user, or that its proof is wrong. It hides which.
	ErrCredentials = errors.New("the user name or the password is wrong")
	// ErrUndecided means that credentials could not be checked, and that a later login may succeed.
	ErrUndecided = errors.New("the credentials cannot be checked now")
	// ErrExpired means that the token with which a principal logged in has expired.
	ErrExpired = errors.New("the token has expired")
)

// RefusedError means that a principal lacks a right. Its text begins as RabbitMQ's does.
type RefusedError struct {
	User, Vhost string
	Right       Right // the rights that are missing
	Resource    Resource
	Key         *string // the routing key or binding key, if a key rule refused
	// Advice names what is missing where RabbitMQ's words would mislead, or is empty. It does not
	// tell whether the resource is a queue.
	Advice string
}

func (e *RefusedError) Error() string {
	what := fmt.Sprintf("%s '%.255s'", e.Resource.kindName(), e.Resource.Name)
	if e.Key != nil {
		what = fmt.Sprintf("topic '%.255s' in %s", *e.Key, what)
	}
	return fmt.Sprintf("%s access to %s in vhost '%s' refused for user '%s'%s", e.permission(), what, e.Vhost, e.User, e.tail())
}

// tail returns the advice as the end of a sentence.
func (e *RefusedError) tail() string {
	if e.Advice == "" {
		return ""
	}
	return "; " + e.Advice
}

// permission returns the part of a RabbitMQ permission that gives the right.
func (e *RefusedError) permission() string {
	switch {
	case e.Right&(Create|Delete|Alter|AlterConfigs) != 0:
		return "configure"
	case e.Right&(Publish|Bind|Put) != 0:
		return "write"
	}
	return "read"
}

// TagError means that a user lacks a tag.
type TagError struct{ User, Tag string }

func (e *TagError) Error() string { return fmt.Sprintf("user '%s' lacks the tag %s", e.User, e.Tag) }

// VhostRefusedError means that no row lets the user into the vhost.
type VhostRefusedError struct{ User, Vhost string }

func (e *VhostRefusedError) Error() string {
	return fmt.Sprintf("access to vhost '%.255s' refused for user '%s'", e.Vhost, e.User)
}

// NotFoundError means that a user, vhost or permission does not exist, or no longer does.
type NotFoundError struct{ What, Name string }

func (e *NotFoundError) Error() string { return fmt.Sprintf("%s %.255s not found", e.What, e.Name) }

// FixedError refuses a change of a user or vhost of the settings file.
type FixedError struct{ What, Name, File string }

func (e *FixedError) Error() string {
	return fmt.Sprintf("the %s %s is defined in %s, and can be changed only there", e.What, quote(e.Name), e.File)
}

// InvalidError refuses a row that breaks a rule or a limit.
type InvalidError struct{ Reason string }

func (e *InvalidError) Error() string { return e.Reason }

func invalid(format string, args ...any) error { return &InvalidError{fmt.Sprintf(format, args...)} }
