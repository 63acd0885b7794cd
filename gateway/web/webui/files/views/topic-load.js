// Where the API has a topic, for its views and their dialogs.

import { get, path } from '../app/api.js'

/**
 * Returns the path of a topic's own routes.
 * @param {{vhost: string, name: string}} topic
 */
export const topicPath = ({ vhost, name }) => path`polylog/topics/${vhost}/${name}`

/**
 * @param {string} vhost
 * @param {string} name
 * @returns {Promise<Api.Topic>}
 */
export const loadTopic = async (vhost, name) => ({ ...(await get(topicPath({ vhost, name }))), vhost })
