#!/bin/sh
exec /etc/confluent/docker/launch
