package server

import (
	"fmt"
	"io"
	"os"

	"go.uber.org/zap"
	"go.uber.org/zap/buffer"
	"go.uber.org/zap/zapcore"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/internal/printable"
)

// NewLogger returns the process logger, which writes to w. Write errors are ignored.
func NewLogger(c config.Log, w io.Writer) (*zap.Logger, error) {
	level, err := zapcore.ParseLevel(c.Level)
	if err != nil {
		return nil, fmt.Errorf("log.level: %w", err)
	}
	var enc zapcore.Encoder
	console := c.Format == "console" || c.Format == "auto" && isTerminal(w)
	if console {
		e := zap.NewDevelopmentEncoderConfig()
		e.EncodeTime = zapcore.TimeEncoderOfLayout("2006-01-02 15:04:05.000")
		e.EncodeLevel = zapcore.CapitalLevelEncoder
		enc = zapcore.NewConsoleEncoder(e)
	} else {
		e := zap.NewProductionEncoderConfig()
		e.TimeKey, e.EncodeTime = "time", zapcore.RFC3339NanoTimeEncoder
		enc = zapcore.NewJSONEncoder(e)
	}
	return zap.New(zapcore.NewCore(printableEncoder{enc, console}, zapcore.Lock(zapcore.AddSync(w)), level)), nil
}

// messageMax limits the length of a log message, which may contain names chosen by a client.
const messageMax = 2000

// printableEncoder escapes clients' text, so that it cannot forge log lines or control a terminal.
type printableEncoder struct {
	zapcore.Encoder
	console bool // the message is written without quotes
}

func (e printableEncoder) Clone() zapcore.Encoder {
	return printableEncoder{e.Encoder.Clone(), e.console}
}

func (e printableEncoder) EncodeEntry(entry zapcore.Entry, fields []zapcore.Field) (*buffer.Buffer, error) {
	entry.Message = printable.Shorten(entry.Message, messageMax)
	if e.console {
		entry.Message = printable.Line(entry.Message)
	}
	line, err := e.Encoder.EncodeEntry(entry, fields)
	if err != nil {
		return nil, err
	}
	text := printable.Lines(line.String()) // JSON escapes only ASCII control characters
	line.Reset()
	line.AppendString(text)
	return line, nil
}

func isTerminal(w io.Writer) bool {
	f, is := w.(*os.File)
	if !is {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
