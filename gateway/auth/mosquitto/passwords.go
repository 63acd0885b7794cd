package mosquitto

import (
	"errors"
	"fmt"
	"strings"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

func ParsePasswords(file []byte) (map[string]auth.Password, error) {
	passwords, lines := map[string]auth.Password{}, map[string]int{}
	err := eachLine(file, func(number int, line string) error {
		// Mosquitto ends the name at the first colon, and so cannot read a name that has one.
		i := strings.LastIndexByte(line, ':')
		if i < 0 {
			return errors.New("a line of a password file has a user name, a colon and a hash")
		}
		name, hash := strings.TrimSpace(line[:i]), strings.TrimSpace(line[i+1:])
		if strings.HasPrefix(hash, "$argon2") {
			return errors.New("hashes of Argon2 cannot be imported; give the user a password with polylog user")
		}
		if !strings.HasPrefix(hash, "$6$") && !strings.HasPrefix(hash, "$7$") {
			return errors.New("the password is no hash that begins with $6$ or $7$; mosquitto_passwd -U hashes a file of clear passwords")
		}
		password, err := auth.ParseHash(hash, auth.Mosquitto)
		if err != nil {
			return err
		}
		if first := lines[name]; first > 0 {
			return fmt.Errorf("the user %.255q is in line %d too", name, first)
		}
		passwords[name], lines[name] = password, number
		return (&access.User{Name: name}).Check()
	})
	if err == nil && len(passwords) == 0 {
		err = errors.New("the file has no user")
	}
	return passwords, err
}
