// The quotas of the vhosts, and how much of each is used.

import { address } from '../app/address.js'
import { h } from '../app/dom.js'
import { bytes, number } from '../app/format.js'
import { badge, card } from '../parts/blocks.js'
import { table } from '../parts/table.js'

/** @param {Api.Quota} q */
const share = q => (q.limit > 0 ? q.used / q.limit : 1)

/** @param {Api.Quota} q */
const formatOf = q => (q.name === 'max-storage-bytes' ? bytes : number)

const tones = { ok: '', warning: 'warn', reached: 'bad' }

/** @param {Api.Quota[]} quotas */
export const quotasCard = quotas =>
  card(
    'Quotas',
    table(
      [...quotas].sort((a, b) => share(b) - share(a)),
      [
        { title: 'Vhost', cell: q => h('a.name', { href: address(['topics'], { vhost: q.vhost }) }, q.vhost) },
        { title: 'Quota', cell: q => q.name },
        { title: 'Used', look: 'number', cell: q => formatOf(q)(q.used) },
        { title: 'Limit', look: 'number', cell: q => formatOf(q)(q.limit) },
        { title: 'Share', look: 'number', cell: q => badge(`${Math.floor(100 * share(q))}%`, tones[q.state]) },
      ],
    ),
    h('span.muted', 'fullest first'),
  )
