#!/bin/sh
# The broker reads the variables KAFKA_* itself.
