// Writes numbers, sizes, times and users' text for people.

/** Control characters, and the invisible ones that reorder or hide text. Emoji need U+200D. */
const hidden = /(?!\u200d)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu

/**
 * Replaces characters that cannot be seen with signs that can.
 * @param {string} text
 * @param {boolean} [keepLines] leave line feeds and tabs as they are
 */
export function visible(text, keepLines = false) {
  return text.replace(hidden, c => {
    if (keepLines && (c === '\n' || c === '\t')) return c
    const code = (c.codePointAt(0) ?? 0).toString(16).toUpperCase()
    return `‹${{ '\n': '\\n', '\r': '\\r', '\t': '\\t' }[c] ?? `U+${code.padStart(4, '0')}`}›`
  })
}

const whole = new Intl.NumberFormat('en')
const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 1 })

/** @param {number | undefined} n */
export const number = n => (n === undefined ? '–' : whole.format(n))

/** Returns a number in at most five characters. @param {number} n */
export const short = n => compact.format(n)

/** @param {number | undefined} n per second */
export const rate = n => (n === undefined ? '–' : `${short(n)}/s`)

/**
 * Returns a number with its noun, such as "3 messages".
 * @param {number} n
 * @param {string} noun
 */
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? '' : 's'}`

/** @param {number} n */
export function bytes(n) {
  const power = Math.min(Math.floor(Math.log2(Math.max(n, 1)) / 10), 5)
  const value = n / 1024 ** power
  return `${value.toFixed(power > 0 && value < 10 ? 1 : 0)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][power]}`
}

/** @param {number} ms */
export function duration(ms) {
  const s = Math.round(ms / 1000)
  if (s < 90) return `${s} s`
  if (s < 90 * 60) return `${Math.round(s / 60)} min`
  return s < 48 * 3600 ? `${Math.round(s / 3600)} h` : `${number(Math.round(s / 86400))} days`
}

/** Returns "3 min ago" or "in 3 min". @param {number} ms since 1970 */
export function relative(ms) {
  const age = Date.now() - ms
  return age < -1000 ? `in ${duration(-age)}` : `${duration(Math.max(age, 0))} ago`
}

/**
 * Returns the local date and time. A producer may have set a number that is no date.
 * @param {number} ms since 1970
 */
export function moment(ms) {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000)
  return Number.isNaN(local.getTime()) ? String(ms) : local.toISOString().replace('T', ' ').slice(0, -5)
}

const momentForm =
  /^(\d{4}-\d\d-\d\d)(?:[ T]+(\d\d?):(\d\d)(:\d\d(?:\.\d{1,3})?)? *([AP]M)?)? *(?:(Z|UTC|GMT)|(?:UTC|GMT)?([+-]\d\d):?(\d\d)?)?$/i

/**
 * Turns a date and time into RFC 3339. Without a zone it is local. It returns any other text, and
 * a time that does not exist, as it is, for the broker to refuse.
 * @param {string} text
 */
export function parseMoment(text) {
  const [, date, hours = '0', minutes = '00', seconds = ':00', half, utc, zoneHours, zoneMinutes = '00'] =
    momentForm.exec(text.trim()) ?? []
  if (!date || (half && !(Number(hours) >= 1 && Number(hours) <= 12))) return text
  const hour = half ? (Number(hours) % 12) + (/p/i.test(half) ? 12 : 0) : Number(hours)
  const typed = `${date}T${String(hour).padStart(2, '0')}:${minutes}${seconds}`
  const zone = utc ? 'Z' : zoneHours ? `${zoneHours}:${zoneMinutes}` : ''
  // Date moves February 30, and a time that daylight saving skips, to a later one.
  const back = zone ? new Date(`${typed}Z`).toJSON() : moment(new Date(typed).getTime()).replace(' ', 'T')
  return (back?.slice(0, 19) === typed.slice(0, 19) && new Date(typed + zone).toJSON()) || text
}

/** Returns a time locally and in UTC. @param {string} time in RFC 3339 */
export const inBothZones = time => `${moment(Date.parse(time))} local time (${new Date(time).toJSON()})`

/** Returns the local time of day. @param {number} ms since 1970 */
export const clock = ms => moment(ms).slice(-8)

/** Returns a value of a header or an argument. @param {unknown} value */
export const plain = value => (typeof value === 'string' && value !== '' ? value : JSON.stringify(value))

/** The names of settings, arguments and policy keys whose numbers are milliseconds, or bytes. */
const inMillis = /[.-](ms|ttl)$|^(x-)?(expires|consumer-timeout|delayed-retry-m(in|ax))$/
const inBytes = /[.-]bytes$/
const isRetention = /^(x-)?(local[.-])?retention[.-](ms|bytes)$/

/** @type {[string, number][]} */
const timeUnits = [
  ['day', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1000],
  ['ms', 1],
]

/** Returns a time without rounding it, such as "1 min 30 s". @param {number} ms */
export function exactDuration(ms) {
  const parts = timeUnits.flatMap(([unit, size], i) => {
    const n = Math.floor((i > 0 ? ms % timeUnits[i - 1][1] : ms) / size)
    return n === 0 ? [] : [unit === 'day' ? count(n, unit) : `${n} ${unit}`]
  })
  return parts.join(' ') || '0 s'
}

/**
 * Returns the value of a setting, with its unit if it is a time or a size. A negative retention
 * is put into words. Any other negative number stays as it is.
 * @param {string} name
 * @param {unknown} value
 */
export function inUnits(name, value) {
  const text = plain(value)
  if (text === '-1' && isRetention.test(name)) return 'unlimited'
  if (text === '-2' && isRetention.test(name)) return inMillis.test(name) ? 'as tier.local_time' : 'unlimited'
  if (!/^\d+$/.test(text)) return text
  const n = Number(text)
  if (!inMillis.test(name) && !inBytes.test(name)) return text
  if (!Number.isSafeInteger(n)) return 'unlimited' // Kafka's defaults say so with the largest integer
  return inMillis.test(name) ? exactDuration(n) : bytes(n)
}

/**
 * @template T
 * @param {T[]} items
 * @param {(item: T) => number} of
 */
export const sum = (items, of) => items.reduce((total, item) => total + of(item), 0)
