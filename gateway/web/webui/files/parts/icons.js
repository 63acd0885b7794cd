// Line icons on a grid of 20 by 20.

import { svg } from '../app/dom.js'

const paths = {
  pulse: 'M2 10.5h3.5L8 4l4 12 2.5-5.5H18',
  log: 'M3 6h14v8H3zM7.7 6v8M12.3 6v8',
  queue: 'M2 6h12v8H2M6 6v8M10 6v8M16 7.5l2.5 2.5-2.5 2.5',
  lens: 'M8.7 3a5.7 5.7 0 1 0 0 11.4A5.7 5.7 0 0 0 8.7 3zM13 13l4 4',
  warning: 'M10 3l8 13.5H2zM10 8.5v3.5M10 14.2v.1',
  fork: 'M2.5 10H8M8 10c4 0 3-5.5 7-5.5h2.5M8 10h9.5M8 10c4 0 3 5.5 7 5.5h2.5',
  across: 'M3 7h13M13 4l3 3-3 3M17 13H4M7 10l-3 3 3 3',
  bookmark: 'M5.5 3h9v14L10 13.5 5.5 17z',
  braces: 'M8 3.5c-4 0 0 6.5-4 6.5 4 0 0 6.5 4 6.5M12 3.5c4 0 0 6.5 4 6.5-4 0 0 6.5-4 6.5',
  plug: 'M7.5 2.5v4M12.5 2.5v4M5 6.5h10V9a5 5 0 0 1-10 0zM10 14v3.5',
  sliders: 'M3 6.5h14M3 13.5h14M7.5 4v5M12.5 11v5',
  person: 'M10 3a3.2 3.2 0 1 0 0 6.4A3.2 3.2 0 0 0 10 3zM3.5 17c.5-6 12.5-6 13 0',
  file: 'M5 2.5h6.5L15 6v11.5H5zM11.5 2.5V6H15M7.5 10h5M7.5 13.5h5',
  theme: 'M16.5 11.8A7 7 0 1 1 8.2 3.5a6 6 0 0 0 8.3 8.3z',
  leave: 'M8 3.5H4v13h4M9 10h8M14 7l3 3-3 3',
  check: 'M4.5 10.5l3.5 3.5 7.5-8',
}

/** @typedef {keyof typeof paths} IconName */

/** @param {IconName} name */
export const icon = name =>
  svg('svg.icon', { viewBox: '0 0 20 20', 'aria-hidden': 'true' }, svg('path', { d: paths[name] }))
