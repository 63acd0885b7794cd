// Every change goes through this file: a form or a question, then the call, then its outcome.

import { Unreachable } from '../app/api.js'
import { h } from '../app/dom.js'
import { Visit } from '../app/visit.js'
import { valuesOf } from './fields.js'
import { toast } from './toast.js'

/**
 * @typedef {object} Step
 * @property {string} title
 * @property {Child} content
 * @property {string} verb stands on the button that submits
 * @property {boolean} [destroys] the step destroys data, so the focus starts on Cancel
 * @property {(values: Values) => Promise<string | Step>} submit returns what it has done, or the
 *   next step, such as the result of a dry run
 */

/** A closed dialog stays in the page until its close event, so it can precede the open one. */
export const closeDialog = () => /** @type {HTMLDialogElement?} */ (document.querySelector('dialog[open]'))?.close()

/** Opens a dialog. It stays open with the reason if the broker refuses. @param {Step} step */
export function ask(step) {
  closeDialog()
  const dialog = /** @type {HTMLDialogElement} */ (h('dialog', { 'aria-label': step.title }))
  const problem = h('p.problem', { role: 'alert' })

  /** @param {SubmitEvent} event */
  const onsubmit = async event => {
    const values = valuesOf(event)
    if (dialog.ariaBusy) return
    dialog.ariaBusy = 'true'
    problem.replaceChildren()
    try {
      const outcome = await step.submit(values)
      if (typeof outcome !== 'string') return dialog.open && ask(outcome)
      dialog.close()
      toast(outcome)
      Visit.current?.afterChange()
    } catch (error) {
      if (!dialog.open) return toast(reasonOf(error), { lasting: true })
      problem.replaceChildren(h('span', reasonOf(error)))
      problem.scrollIntoView({ block: 'nearest' })
    } finally {
      dialog.ariaBusy = null
    }
  }

  const cancel = h('button', { type: 'button', autofocus: step.destroys, onclick: () => dialog.close() }, 'Cancel')
  const submit = h(step.destroys ? 'button.destroy' : 'button.primary', step.verb)
  dialog.append(h('form', { onsubmit }, h('h2', step.title), step.content, problem, h('div.actions', cancel, submit)))
  dialog.onclose = () => dialog.remove()
  document.body.append(dialog)
  dialog.showModal()
}

/**
 * Makes a change that needs no question, or loads the figures for one.
 * @param {() => Promise<string | Step>} action
 */
export async function perform(action) {
  try {
    const outcome = await action()
    if (typeof outcome !== 'string') return ask(outcome)
    toast(outcome)
    Visit.current?.afterChange()
  } catch (error) {
    toast(reasonOf(error), { lasting: true })
  }
}

/** @param {unknown} error */
function reasonOf(error) {
  const { message } = /** @type {Error} */ (error)
  return error instanceof Unreachable ? `${message} The change may or may not have been made.` : message
}
