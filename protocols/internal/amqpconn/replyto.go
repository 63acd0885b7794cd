package amqpconn

// ReplyToName is the pseudo-queue of RabbitMQ's direct reply-to. With a dot it begins the name of
// each queue for direct replies.
const ReplyToName = "amq.rabbitmq.reply-to"
